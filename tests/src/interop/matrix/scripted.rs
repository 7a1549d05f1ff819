//! Producers that a failover meets at a chosen step. Each library has a topic of its name. Partition 0 is for an
//! idempotent producer, 1 for a producer that writes after the failover, and 2 for one that commits after the failover.

use anyhow::{Result, bail, ensure};

use super::LIMIT;
use super::applications::Program;
use crate::client::Client;
use crate::eventually::eventually;
use crate::interop::note;
use crate::transactional::read_to_end;

pub const PARTITIONS: i32 = 3;

/// `@` stands for the library's name.
async fn run(program: &mut Program, lines: &[&str]) -> Result<()> {
    for line in lines {
        program.conversation.ask(&line.replace('@', program.library), LIMIT).await?;
    }
    Ok(())
}

async fn error_of(program: &mut Program, line: &str) -> Result<String> {
    let Err(error) = run(program, &[line]).await else {
        bail!("{}: `{line}` has succeeded", program.library)
    };
    note(&format!("{error:#}"));
    Ok(format!("{error:#}").to_lowercase())
}

pub async fn write_what_is_copied(program: &mut Program, copy: &str) -> Result<()> {
    run(program, &["plain 0 1 copied", "begin @-writes", "send @-writes 1 1 copied", "commit @-writes"])
        .await?;
    run(program, &["begin @-commits", "send @-commits 2 1 lost"]).await?;
    let topic = program.library;
    eventually("the copy", LIMIT, || async {
        Ok((Client::new(copy).end_offsets(topic, PARTITIONS, true).await? == [1, 2, 0]).then_some(()))
    })
    .await
}

pub async fn write_what_is_lost(program: &mut Program) -> Result<()> {
    run(program, &["plain 0 3 lost", "begin @-writes", "send @-writes 1 1 lost"]).await
}

pub async fn go_on(program: &mut Program, copy: &str) -> Result<()> {
    run(program, &["plain 0 1 after"]).await?;
    error_of(program, "send @-writes 1 1 aborted").await?;
    run(program, &["abort @-writes", "begin @-writes", "send @-writes 1 1 after", "commit @-writes"]).await?;
    let error = error_of(program, "commit @-commits").await?;
    ensure!(error.contains("fenced"), "{error}");
    error_of(program, "abort @-commits").await?;
    for partition in [0, 1] {
        let read = read_to_end(&mut Client::new(copy), program.library, partition).await?;
        let values = Vec::from_iter(read.iter().map(|(_, value)| value.as_str()));
        ensure!(values == ["copied-0", "after-0"], "{}-{partition}: {values:?}", program.library);
    }
    Ok(())
}
