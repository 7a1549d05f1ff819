//! The command's one reader of client files: those of clusters, `--command-config` and `--mirror-config`. In each
//! function `what` is the file's name in a message.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use common::client::{Security, portable_login};
use common::config::client_file::{BOOTSTRAP_SERVERS, ClientFile, Machine, PROTOCOL};
use common::config::mirror::mirror_config_def;
use common::config::{Properties, SecurityProtocol};
use common::process::properties_file;
use common::security::tls::{KEYSTORE, TRUSTSTORE, inline_keystore, inline_truststore};

use crate::failure::Failure;
use crate::target::{self, Addresses};

type Configs = BTreeMap<String, String>;

const MOST_KEYS: usize = 10_000;
const NO_PROTOCOL: &str = "the file has security keys, but no security.protocol. \
                           Set that key to SSL, SASL_SSL, SASL_PLAINTEXT or PLAINTEXT";

/// One command reads a file several times, and names each skipped key once.
static NAMED: Mutex<BTreeSet<(PathBuf, String)>> = Mutex::new(BTreeSet::new());

struct ThisMachine;

impl Machine for ThisMachine {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn text(&self, path: &str) -> Result<String, String> {
        properties_file::read_text(Path::new(path)).map_err(|error| error.to_string())
    }
}

/// `None`: the file names no cluster.
pub fn addresses(path: &Path, what: &str) -> Result<Option<Addresses>, Failure> {
    let written = load(path, what)?;
    let file = ClientFile::read_addresses(&written, &ThisMachine);
    let key = format!("{BOOTSTRAP_SERVERS} of {}", path.display());
    let parsed =
        file.values().get(BOOTSTRAP_SERVERS).map(|list| target::parse(list, &key, false)).transpose();
    let problem = match (file.problems().first(), parsed) {
        (None, Ok(addresses)) => return Ok(addresses),
        (None, Err(failure)) => failure.to_string(),
        (Some(problem), _) => problem.to_string(),
    };
    let others = connect(written).1.err().unwrap_or_default();
    Err(Failure::usage(listed(what, [vec![problem], others].concat())))
}

/// The wanted keys of a file that is no client's, with the same variables.
pub fn resolved(written: &Properties, is_wanted: impl Fn(&str) -> bool) -> Result<Properties, String> {
    let file = ClientFile::read_only_variables(written, &is_wanted, &ThisMachine);
    file.problems().first().map_or_else(|| Ok(file.values().clone()), |problem| Err(problem.to_string()))
}

/// How the command itself connects.
pub fn security(path: &Path, what: &str) -> Result<Security, Failure> {
    let (file, security) = connect(load(path, what)?);
    name_skipped(path, what, &file);
    security.map_err(|problems| Failure::usage(listed(what, problems)))
}

/// The keys with which the command connects, with the content of the stores.
pub fn settings(path: &Path, what: &str) -> Result<Configs, Failure> {
    let (file, security) = connect(load(path, what)?);
    name_skipped(path, what, &file);
    security.map_err(|problems| Failure::usage(listed(what, problems)))?;
    Ok(file.values().iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// The configs of a new mirror. `given` takes the place of the file's values.
pub fn of_new_mirror(path: &Path, what: &str, given: Configs) -> Result<Configs, Failure> {
    of_mirror(path, what, given, true)
}

/// The configs to set for a mirror that exists, and whose other configs stay.
pub fn of_changed_mirror(path: &Path, what: &str, given: Configs) -> Result<Configs, Failure> {
    of_mirror(path, what, given, false)
}

fn of_mirror(path: &Path, what: &str, given: Configs, is_whole: bool) -> Result<Configs, Failure> {
    let mut file = read(load(path, what)?, &given);
    file.convert("sasl.jaas.config", portable_login);
    let lacks_protocol = is_whole && file.lacks_protocol();
    // What follows, the cluster would refuse too. Scripts know that by its exit code.
    let failure =
        if lacks_protocol || !file.problems().is_empty() { Failure::Usage } else { Failure::Refused };
    file.refuse_other_security_keys();
    let mut configs = file.check_as_mirror(is_whole);
    name_skipped(path, what, &file);
    let problems = problems(&file, lacks_protocol);
    if !problems.is_empty() {
        return Err(failure(listed(what, problems)));
    }
    configs.extend(given);
    Ok(configs)
}

fn load(path: &Path, what: &str) -> Result<Properties, Failure> {
    let written = properties_file::load(path).map_err(|error| Failure::usage(format!("{what}: {error}")))?;
    if written.keys().count() > MOST_KEYS {
        return Err(Failure::usage(format!("{what}: a client's file may have {MOST_KEYS} keys")));
    }
    Ok(written)
}

/// The files that a key names are read here, since no path of this machine means anything to a broker.
fn read(written: Properties, given: &Configs) -> ClientFile {
    let mut file = ClientFile::read(written, &ThisMachine);
    // The cluster judges the other arguments. No argument names a file.
    for (key, value) in given.iter().filter(|(key, _)| mirror_config_def(key).is_some()) {
        file.replace(key, value);
    }
    file.skip_unused();
    file.convert(TRUSTSTORE, inline_truststore);
    file.convert(KEYSTORE, inline_keystore);
    file
}

fn connect(mut written: Properties) -> (ClientFile, Result<Security, Vec<String>>) {
    // The caller has the addresses, perhaps from a flag.
    written.remove(BOOTSTRAP_SERVERS);
    let mut file = read(written, &Configs::new());
    let lacks_protocol = file.lacks_protocol();
    file.refuse_other_security_keys();
    file.skip_other_keys();
    let security = Security::of_client(file.values()).map_err(|problem| file.refuse(problem)).ok();
    // A problem of TLS hides those of the login.
    if security.is_none() && file.protocol() == Some(SecurityProtocol::SaslSsl) {
        let mut login = file.values().clone();
        login.set(PROTOCOL, SecurityProtocol::SaslPlaintext.name());
        Security::of_client(&login).map(drop).unwrap_or_else(|problem| file.refuse(problem));
    }
    let problems = problems(&file, lacks_protocol);
    let security = security.filter(|_| problems.is_empty()).ok_or(problems);
    (file, security)
}

fn problems(file: &ClientFile, lacks_protocol: bool) -> Vec<String> {
    let of_keys = file.problems().iter().map(ToString::to_string);
    lacks_protocol.then(|| NO_PROTOCOL.to_owned()).into_iter().chain(of_keys).collect()
}

fn listed(what: &str, problems: Vec<String>) -> String {
    match &problems[..] {
        [only] => format!("{what}: {only}"),
        all => format!("{what}: the file has {} problems:\n  - {}", all.len(), all.join("\n  - ")),
    }
}

fn name_skipped(path: &Path, what: &str, file: &ClientFile) {
    let mut named = NAMED.lock().unwrap_or_else(PoisonError::into_inner);
    let new = file.skipped().iter().filter(|key| named.insert((path.to_owned(), (*key).clone())));
    let keys = Vec::from_iter(new.map(String::as_str)).join(", ");
    if !keys.is_empty() {
        eprintln!("note: {what}: Kagami does not use {keys}");
    }
}
