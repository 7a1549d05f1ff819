//! Migrates a store of the first release, which stands in `quorum/quorum` (ADR 52).
//!
//! The new store is built and checked beside the old one. Then two renames exchange them. After a crash before the
//! first rename, the next start begins anew. After a crash between the two, the next start makes the second one.

pub(crate) mod values;

use std::fs;
use std::io;
use std::path::Path;

use common::process::fault;

use crate::config::{Identity, RaftLogConfig};
use crate::error::OpenError;
use crate::files::{Directory, Files as _};
use crate::snapshot;
use crate::store::database::{Batch, Database as _};
use crate::store::disk::{CREATED_MARK, Disk, store_path, sync_directory};
use crate::store::keys::{self, EntryDecoder};
use crate::store::manifest::MANIFEST;
use crate::store::{Store, damaged};

/// In `quorum`: the folder of the old store. After the migration a file has this name, so that the old program cannot
/// found an empty quorum there.
pub(crate) const NESTED: &str = "quorum";
const UNFINISHED: &str = "quorum.migrating";
pub(crate) const KEPT: &str = "quorum.before-migration";
const BATCH_BYTES: usize = 1 << 20;

pub type Convert = fn(&[u8]) -> Result<Vec<u8>, String>;

/// Turn what the listener of the first release wrote into what today's listener reads.
#[derive(Clone, Copy, Debug)]
pub struct Converters {
    pub payload: Convert,
    pub snapshot: Convert,
    /// Must keep the order of terms.
    pub term: fn(u64) -> u64,
}

/// Blocking. Does nothing unless the directory holds a store of the first release.
pub fn migrate(config: &RaftLogConfig, converters: Converters) -> Result<(), OpenError> {
    let (data_dir, quorum) = (&config.data_dir, config.quorum_directory());
    let (old, unfinished, kept) = (quorum.join(NESTED), data_dir.join(UNFINISHED), data_dir.join(KEPT));
    let rename = |from: &Path, to: &Path| {
        let renamed = fs::rename(from, to).and_then(|()| sync_directory(data_dir));
        renamed.map_err(|source| OpenError::Io { path: to.to_owned(), source })
    };
    if old.join(CREATED_MARK).exists() {
        if store_path(&quorum).exists() {
            return Err(OpenError::TwoStores { old, new: quorum });
        }
        let identity = Identity { cluster_id: config.cluster_id.clone(), voter: config.voter };
        build(&old, &unfinished, &identity, converters)?;
        fault::point_blocking("quorum.migration.built", "");
        rename(&quorum, &kept)?;
        fault::point_blocking("quorum.migration.moved", "");
    }
    if !quorum.exists() && kept.exists() && unfinished.join(NESTED).is_file() {
        rename(&unfinished, &quorum)?;
        tracing::info!(kept = %kept.display(), "the quorum's store of the first release was migrated");
    }
    Ok(())
}

fn build(old: &Path, new: &Path, identity: &Identity, converters: Converters) -> Result<(), OpenError> {
    let failed = |source| OpenError::Io { path: new.to_owned(), source };
    if new.exists() {
        fs::remove_dir_all(new).map_err(failed)?;
    }
    let copied = copy_store(&Disk::open(old)?, &Disk::open(new)?, converters);
    copied.map_err(|error| OpenError::reading(old, error))?;
    // Checks the identity, and that the log is whole.
    let store = Store::open_stopped(new, identity)?;
    let snapshot_name = store.snapshot_name();
    store.close();
    if let Some(name) = snapshot_name {
        copy_snapshot(old, new, &name, converters).map_err(|error| OpenError::reading(old, error))?;
    }
    fs::write(new.join(NESTED), "").and_then(|()| sync_directory(new)).map_err(failed)
}

fn copy_store(old: &Disk, new: &Disk, converters: Converters) -> io::Result<()> {
    let sealed = old.get(MANIFEST)?.ok_or_else(|| damaged("it has lost its manifest"))?;
    let mut manifest = values::manifest(&sealed)?;
    manifest.check_stored(old)?;

    let (mut batch, mut bytes, mut decoder) = (Batch::default(), 0, EntryDecoder::new());
    old.scan(&keys::entry_key(0, 0), &keys::entries_end(), &mut |key, value| {
        let Some((index, data)) = decoder.assemble(key, value)? else { return Ok(true) };
        for (key, value) in keys::encode_entry(index, &values::entry(index, &data, converters)?)? {
            bytes += value.len();
            batch.put_entry(key, value);
        }
        if bytes >= BATCH_BYTES {
            new.apply(std::mem::take(&mut batch))?;
            bytes = 0;
        }
        Ok(true)
    })?;
    decoder.finish()?;
    fault::point_blocking("quorum.migration.copy", "");

    old.scan(keys::MARKS, &keys::marks_end(), &mut |name, sealed| {
        if name != MANIFEST {
            let (name, sealed) = values::mark(name, sealed, converters)?;
            manifest.put(name, &sealed);
            batch.put(name, sealed);
        }
        Ok(true)
    })?;
    batch.put(MANIFEST, keys::seal(MANIFEST, &manifest));
    new.apply(batch)?;
    new.sync(manifest.number)
}

fn copy_snapshot(old: &Path, new: &Path, name: &str, converters: Converters) -> io::Result<()> {
    let unreadable = |reason: String| damaged(format!("snapshot {name}: {reason}"));
    let file = fs::File::open(old.join("snapshots").join(name));
    let parts = file.and_then(|file| snapshot::read_parts(&file));
    let (meta, data) = parts.map_err(|error| unreadable(error.to_string()))?;
    let data = (converters.snapshot)(&data).map_err(unreadable)?;
    let files = Directory::create(new.join("snapshots"))?;
    snapshot::write(&files, name, &values::snapshot_meta(&meta, converters)?, &data)?;
    files.sync_names()
}
