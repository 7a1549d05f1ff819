//! Where master keys come from: a private file, or a variable of the environment.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom as _, SystemRandom};
use rustix::process::{getegid, getgroups};
use thiserror::Error;
use zeroize::Zeroizing;

use super::keys::{KeyId, KeysError, MasterKeys, Salt, SealError, take_key};
use super::stream::Seed;
use crate::config::definition::split_list;
use crate::config::{ConfigError, Properties};

pub const KEYS_FILE: &str = "secret.keys.file";
pub const KEYS_VARIABLE: &str = "KAGAMI_SECRET_KEYS";
const MAX_FILE_BYTES: u64 = 16 << 10;

#[derive(Debug, Error)]
pub enum KeyFileError {
    #[error(transparent)]
    Io(io::Error),
    #[error("a key file is a regular file of at most {MAX_FILE_BYTES} bytes")]
    NoKeyFile,
    #[error(
        "other users have access to the file (mode {0:o}). Run chmod 600 on the file. A group may read it only if \
         root owns the file, and this process is in that group"
    )]
    NotPrivate(u32),
    #[error("{0}. `kagami master-key new` makes a key file")]
    Keys(#[from] KeysError),
    #[error(transparent)]
    Random(#[from] SealError),
}

impl From<io::Error> for KeyFileError {
    fn from(error: io::Error) -> KeyFileError {
        KeyFileError::Io(crate::process_user::named_in(error))
    }
}

/// The master keys of the node that has these properties. A node may have no key.
pub fn load(properties: &Properties) -> Result<MasterKeys, ConfigError> {
    let variable =
        std::env::var_os(KEYS_VARIABLE).map(|text| Zeroizing::new(text.to_string_lossy().into_owned()));
    load_from(properties, variable.as_ref().map(|text| text.as_str()))
}

pub(super) fn load_from(properties: &Properties, variable: Option<&str>) -> Result<MasterKeys, ConfigError> {
    let file = properties.get(KEYS_FILE).map(str::trim).filter(|file| !file.is_empty());
    let refused = |file: &str, reason: String| {
        ConfigError::invalid(KEYS_FILE, if MasterKeys::may_be_in(file) { "[hidden]" } else { file }, reason)
    };
    match (file, variable.filter(|text| !text.trim().is_empty())) {
        (None, None) => Ok(MasterKeys::default()),
        (None, Some(text)) => MasterKeys::parse(text)
            .map_err(|error| ConfigError::invalid(KEYS_VARIABLE, "[hidden]", error.to_string())),
        (Some(file), _) if MasterKeys::parse(file).is_ok() => Err(ConfigError::invalid(
            KEYS_FILE,
            "[hidden]",
            "allowed is the path of a file, not the key itself",
        )),
        (Some(file), Some(_)) => {
            Err(refused(file, format!("{KEYS_VARIABLE} is set too. Use only one of the two")))
        }
        (Some(file), None) => match data_directory_around(Path::new(file), properties) {
            Some(key) => {
                let reason =
                    format!("the file lies in {key}, so each backup would hold the key. Move the file");
                Err(refused(file, reason))
            }
            None => read_file(Path::new(file)).map_err(|error| refused(file, error.to_string())),
        },
    }
}

/// The config key of a data directory that contains the file.
fn data_directory_around(file: &Path, properties: &Properties) -> Option<&'static str> {
    let file = fs::canonicalize(file).ok()?;
    ["log.dirs", "log.dir", "metadata.log.dir"].into_iter().find(|key| {
        let mut directories = split_list(properties.get(key).unwrap_or_default());
        directories
            .any(|directory| fs::canonicalize(directory).is_ok_and(|directory| file.starts_with(directory)))
    })
}

pub fn read_file(path: &Path) -> Result<MasterKeys, KeyFileError> {
    Ok(MasterKeys::parse(&read_text(path)?)?)
}

fn read_text(path: &Path) -> Result<Zeroizing<String>, KeyFileError> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(KeyFileError::NoKeyFile);
    }
    let mode = metadata.permissions().mode() & 0o777;
    let own_groups = getgroups().unwrap_or_default().into_iter().chain([getegid()]);
    let is_own_group = own_groups.map(|group| group.as_raw()).any(|group| group == metadata.gid());
    if !is_private(mode, metadata.uid(), is_own_group) {
        return Err(KeyFileError::NotPrivate(mode));
    }
    let saved = Zeroizing::new(crate::text::decode(&Zeroizing::new(fs::read(path)?)));
    // A comment must end at each kind of line end, or it would hide the keys after it.
    let mut text = Zeroizing::new(String::with_capacity(saved.len() + 1));
    for line in saved.lines().flat_map(|line| line.split('\r')) {
        text.extend([line, "\n"]);
    }
    Ok(text)
}

/// Kubernetes mounts a Secret as a file of root that the pod's group can read.
pub(super) fn is_private(mode: u32, owner: u32, is_own_group: bool) -> bool {
    let forbidden = if owner == 0 && is_own_group { 0o037 } else { 0o077 };
    mode & forbidden == 0
}

/// A line for a key file, without its end.
pub fn new_key() -> Result<Zeroizing<String>, SealError> {
    let bytes = Zeroizing::new(new_salt()?);
    Ok(Zeroizing::new(BASE64.encode(bytes.as_slice())))
}

/// Makes a key and writes it as the last line of the file. Creates a missing file. Gives all keys of the file.
pub fn add_key(path: &Path) -> Result<MasterKeys, KeyFileError> {
    let key = new_key()?;
    let exists = path.try_exists()?;
    if exists {
        let text = read_text(path)?;
        MasterKeys::parse(&text)?;
        // The new line must not follow UTF-16, or a line without an end.
        if *Zeroizing::new(fs::read(path)?) != text.as_bytes() {
            replace(path, &text)?;
        }
    }
    let mut file = OpenOptions::new().append(true).create_new(!exists).mode(0o600).open(path)?;
    file.write_all(Zeroizing::new([key.as_str(), "\n"].concat()).as_bytes())?;
    file.sync_all()?;
    sync_directory_of(path)?;
    read_file(path)
}

/// Makes this key the first key of the file. Gives all keys of the file.
pub fn promote_key(path: &Path, id: KeyId) -> Result<MasterKeys, KeyFileError> {
    let [key, rest] = take_key(&read_text(path)?, id);
    replace(path, &Zeroizing::new([key.as_str(), rest.as_str()].concat()))
}

/// The caller makes sure that the key seals no value. Gives the keys that are left.
pub fn remove_key(path: &Path, id: KeyId) -> Result<MasterKeys, KeyFileError> {
    let [_, rest] = take_key(&read_text(path)?, id);
    replace(path, &rest)
}

/// After a crash the file holds the old text or the new text. The node can still read it, as owner or by its group.
fn replace(path: &Path, text: &str) -> Result<MasterKeys, KeyFileError> {
    let keys = MasterKeys::parse(text)?;
    let path = fs::canonicalize(path)?;
    let old = fs::metadata(&path)?;
    let mut next = path.clone().into_os_string();
    next.push(format!(".{}", uuid::Uuid::new_v4()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(old.mode() & 0o700).open(&next)?;
    let mut write = || {
        let reading_group = (old.mode() & 0o040 != 0).then_some(old.gid());
        fchown(&file, Some(old.uid()), reading_group)?;
        file.set_permissions(fs::Permissions::from_mode(old.mode() & 0o740))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&next, &path)
    };
    write().inspect_err(|_| fs::remove_file(&next).unwrap_or_default())?;
    sync_directory_of(&path)?;
    Ok(keys)
}

/// A key that a power cut takes away would leave values that nobody can open.
fn sync_directory_of(path: &Path) -> io::Result<()> {
    fs::canonicalize(path)?.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

pub fn new_salt() -> Result<Salt, SealError> {
    random_bytes()
}

pub fn new_seed() -> Result<Seed, SealError> {
    random_bytes()
}

fn random_bytes<const LENGTH: usize>() -> Result<[u8; LENGTH], SealError> {
    let mut bytes = [0; LENGTH];
    SystemRandom::new().fill(&mut bytes).map_err(|_| SealError::NoRandom)?;
    Ok(bytes)
}
