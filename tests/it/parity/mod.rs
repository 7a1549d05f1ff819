//! The command and the HTTP API give one answer. Each test writes its situation once, and [`same`] runs it through both
//! interfaces, each on its own pair of clusters.

mod changes;
#[cfg(debug_assertions)]
mod new_topics;
mod previews;
#[cfg(debug_assertions)]
mod report;
mod views;

use std::collections::BTreeMap;
use std::fmt::Debug;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::http_api::{Api, spec, start};
use crate::support::{Pair, Side};

/// At both sites.
const MIRROR: &str = "dr";
const TOPIC: &str = "orders";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Via {
    Command,
    Http,
}

/// One cluster, and both ways to reach it.
struct Site {
    side: Side,
    api: Api,
}

/// `paris` has `TOPIC` with one record. No mirror exists.
struct Sites {
    via: Via,
    paris: Site,
    berlin: Site,
}

/// Both runs must give the same result. The caller checks that it is also the right one.
async fn same<T: Debug + PartialEq>(situation: impl AsyncFn(&mut Sites) -> Result<T>) -> Result<T> {
    let mut results = Vec::new();
    for via in [Via::Command, Via::Http] {
        let Pair { source, here } = start(spec(1), spec(1)).await?;
        let mut sites = Sites { via, paris: Site::of(source), berlin: Site::of(here) };
        results.push(Box::pin(situation(&mut sites)).await.with_context(|| format!("{via:?}"))?);
    }
    ensure!(results[0] == results[1], "the command: {:#?}\nHTTP: {:#?}", results[0], results[1]);
    Ok(results.remove(0))
}

impl Site {
    fn of(side: Side) -> Site {
        Site { api: Api::of(&side.cluster, 101), side }
    }

    /// The exit code and the JSON of a command at this cluster. Spaces separate the arguments.
    async fn command(&self, line: &str) -> Result<(i32, Value)> {
        let line = format!("{line} --bootstrap-server {} -o json", self.side.bootstrap());
        let (code, output, errors) = self.side.run_kagami(&Vec::from_iter(line.split_whitespace())).await?;
        Ok((code, serde_json::from_str(&output).with_context(|| format!("{line}: {output} {errors}"))?))
    }

    /// The keys that a mirror sets, without the address of its source.
    async fn mirror_configs(&self, mirror: &str) -> Result<BTreeMap<String, String>> {
        let configs = self.api.get(&format!("/v1/mirrors/{mirror}")).await?["configs"].take();
        let mut configs: BTreeMap<String, String> = serde_json::from_value(configs)?;
        configs.remove("bootstrap.servers");
        Ok(configs)
    }
}
