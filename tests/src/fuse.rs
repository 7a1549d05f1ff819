//! An empty FUSE file system, which stands for a share.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

const LOOKUP: u32 = 1;
const GETATTR: u32 = 3;
const STATFS: u32 = 17;
const INIT: u32 = 26;
const STATX: u32 = 52;
const NOT_IMPLEMENTED: i32 = -38;
const NO_ENTRY: i32 = -2;
const DENIED: i32 = -13;

/// Until `answer` is called, each system call blocks as on a dead share. Unmounted when dropped.
pub struct Fuse {
    path: PathBuf,
    device: File,
}

impl Fuse {
    /// `None`: this user may not mount. In CI that is an error.
    pub fn mount(path: PathBuf) -> Result<Option<Fuse>> {
        fs::create_dir_all(&path)?;
        let mounting = || -> Result<Fuse> {
            let device = File::options().read(true).write(true).open("/dev/fuse")?;
            let mut mount = Command::new("mount");
            mount.args(["-i", "-t", "fuse", "-o", "fd=0,rootmode=40000,user_id=0,group_id=0", "share"]);
            let output = mount.arg(&path).stdin(device.try_clone()?).output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(Fuse { path, device })
        };
        match mounting() {
            Err(cause) if std::env::var_os("CI").is_none_or(|value| value.is_empty()) => {
                writeln!(std::io::stderr(), "a check with FUSE is NOT RUN: {cause}")?;
                Ok(None)
            }
            mounted => mounted.map(Some),
        }
    }

    /// It describes its root folder, and refuses all else.
    pub fn answer(&self) -> Result<()> {
        let (mut device, mut request) = (self.device.try_clone()?, vec![0; 2 << 20]);
        std::thread::Builder::new().spawn(move || {
            while device.read(&mut request).is_ok() {
                let mut words = [0_u32; 26];
                let (error, count) =
                    match u32::from_ne_bytes([request[4], request[5], request[6], request[7]]) {
                        INIT => {
                            (words[0], words[1]) = (7, 22);
                            (0, 6)
                        }
                        GETATTR => {
                            (words[4], words[19], words[20]) = (1, 0o40755, 2);
                            (0, 26)
                        }
                        STATFS => (0, 20),
                        LOOKUP => (NO_ENTRY, 0),
                        STATX => (NOT_IMPLEMENTED, 0),
                        _ => (DENIED, 0),
                    };
                let mut answer =
                    [&(16 + 4 * count as u32).to_ne_bytes(), &error.to_ne_bytes(), &request[8..16]].concat();
                answer.extend(words[..count].iter().flat_map(|word| word.to_ne_bytes()));
                // The kernel wants no answer to some requests.
                let _ = device.write(&answer);
            }
        })?;
        Ok(())
    }
}

impl Drop for Fuse {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--lazy", "--no-canonicalize"]).arg(&self.path).output();
    }
}
