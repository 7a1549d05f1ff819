use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::key_file::load_from;
use super::*;
use crate::config::Properties;
use crate::metadata::record::ConfigResourceType::{Broker, Mirror};
use crate::security::Secret;

fn keys(bytes: &[u8]) -> MasterKeys {
    let lines: Vec<String> = bytes.iter().map(|byte| BASE64.encode([*byte; 32])).collect();
    MasterKeys::parse(&lines.join("\n")).unwrap()
}

fn place() -> Place<'static> {
    Place::config("cluster", Mirror, "m", "sasl.jaas.config")
}

fn sealed() -> String {
    keys(&[1]).seal(place(), &Secret::new("hunter2"), [7; 32]).unwrap()
}

/// Node.js computed the expected text with OpenSSL's HKDF and AES-GCM.
#[test]
fn the_form_on_disk_stays() {
    assert_eq!(
        sealed(),
        "sealed:AXLNboQixAf7BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwfWap2PVVEc3MJhPoczADKbOvKDAxb5/A=="
    );
}

#[test]
fn the_first_key_seals_and_all_keys_open() {
    let id = |byte| keys(&[byte]).ids().next().unwrap();
    assert_eq!(keys(&[2, 1]).open(place(), &sealed()), Ok(Secret::new("hunter2")));
    assert_eq!(keys(&[2]).open(place(), &sealed()), Err(OpenError::UnknownKey(id(1))));
    let again = keys(&[2, 1]).seal(place(), &Secret::new(""), new_salt().unwrap()).unwrap();
    assert_eq!(Sealing::of(&again), Sealing::Under(id(2)));
    assert_eq!(MasterKeys::default().seal(place(), &Secret::new("x"), [0; 32]), Err(SealError::NoKey));
}

#[test]
fn case_57_a_value_opens_only_at_its_place() {
    for other in [
        Place::config("other", Mirror, "m", "sasl.jaas.config"),
        Place::config("cluster", Broker, "m", "sasl.jaas.config"),
        Place::config("cluster", Mirror, "n", "sasl.jaas.config"),
        Place::config("cluster", Mirror, "m", "ssl.key.password"),
        Place::config("cluste", Mirror, "rm", "sasl.jaas.config"),
        Place::scram("cluster", "m", "sasl.jaas.config"),
    ] {
        assert_eq!(keys(&[1]).open(other, &sealed()), Err(OpenError::Damaged), "{other:?}");
    }
}

#[test]
fn case_57_a_value_with_a_flipped_bit_or_without_its_end_does_not_open() {
    let bytes = BASE64.decode(sealed().strip_prefix("sealed:").unwrap()).unwrap();
    let opens = |bytes: &[u8]| keys(&[1]).open(place(), &format!("sealed:{}", BASE64.encode(bytes))).is_ok();
    assert!(opens(&bytes));
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(!opens(&changed) && !opens(&bytes[..bit / 8]), "bit {bit}");
    }
    assert_eq!(keys(&[1]).open(place(), "sealed:aäääääääää"), Err(OpenError::Damaged));
}

#[test]
fn a_new_key_comes_last_in_a_private_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys");
    let first: Vec<KeyId> = add_key(&file).unwrap().ids().collect();
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    fs::write(&file, fs::read_to_string(&file).unwrap() + "# a comment without a line end").unwrap();
    let both: Vec<KeyId> = add_key(&file).unwrap().ids().collect();
    assert!(both.len() == 2 && both[..1] == first && both[0] != both[1]);
}

#[test]
fn a_key_moves_and_leaves_by_its_id_and_a_second_try_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys");
    let [a, b, c] = [1, 2, 3].map(|byte| BASE64.encode([byte; 32]));
    let id = |byte| keys(&[byte]).ids().next().unwrap();
    fs::write(&file, format!("{a}, {b} # old\n{c} # new")).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o400)).unwrap();
    for _ in 0..2 {
        assert_eq!(promote_key(&file, id(3)).unwrap(), keys(&[3, 1, 2]));
    }
    for _ in 0..2 {
        assert_eq!(remove_key(&file, id(1)).unwrap(), keys(&[3, 2]));
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), format!("{c} # new\n{b}# old\n"));
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o400);
    assert_eq!(id(1).to_string().parse(), Ok(id(1)));
}

#[test]
fn bad_sources_of_keys_are_refused_and_no_key_is_shown() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::create_dir(path("data")).unwrap();
    let file = |name: &str, text: &str, mode| {
        fs::write(path(name), text).unwrap();
        fs::set_permissions(path(name), Permissions::from_mode(mode)).unwrap();
        path(name)
    };
    let key = BASE64.encode([1; 32]);
    for (file, variable, expected) in [
        (path("absent"), None, "No such file"),
        ("/dev/zero".to_owned(), None, "regular file"),
        (file("open", &key, 0o660), None, "chmod 600"),
        (file("empty", "# nothing\n", 0o600), None, "kagami master-key new"),
        (file("short", &format!("{key}\n{}", &key[4..]), 0o600), None, "line 2"),
        (file("data/keys", &key, 0o600), None, "lies in log.dirs"),
        (file("good", &key, 0o400), Some(&key[..]), "only one"),
        (key.clone(), None, "not the key itself"),
        (key[..43].to_owned(), None, "[hidden]"),
        (key[..43].to_owned(), Some(&key[..]), "[hidden]"),
        (String::new(), Some(&key[4..]), KEYS_VARIABLE),
    ] {
        let properties: Properties = [(KEYS_FILE, file), ("log.dirs", path("data"))].into_iter().collect();
        let error = load_from(&properties, variable).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains(&key[4..]), "{error}");
    }
    let variable = format!("{key},{}", BASE64.encode([2; 32]));
    assert_eq!(load_from(&Properties::new(), Some(&variable)), Ok(keys(&[1, 2])));
}

#[test]
fn a_group_may_read_only_a_key_file_of_root() {
    use super::key_file::is_private;
    assert!(is_private(0o600, 1000, false) && is_private(0o440, 0, true) && is_private(0o640, 0, true));
    assert!(!is_private(0o440, 1000, true) && !is_private(0o440, 0, false));
    assert!(!is_private(0o460, 0, true) && !is_private(0o444, 0, true));
}
