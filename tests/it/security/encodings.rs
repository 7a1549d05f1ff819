//! Bytes that are no UTF-8 may stand in a comment, and never become a part of a value.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use kagami_tests::sites::Sites;

#[tokio::test]
async fn a_value_in_latin_1_is_refused_with_its_line_in_each_kind_of_file() -> Result<()> {
    let sites = Sites::without_clusters()?;
    fs::write(sites.directory().join("indirect"), "bootstrap.servers=${directory:.:file}")?;
    // No command gets as far as a connection.
    let cases: [(&str, &[u8], &str); 3] = [
        (
            "topic list --command-config file",
            b"# M\xfcnchen\nssl.key.password=caf\\\n  \xe9\n",
            r"line 3 is not UTF-8. Save the file as UTF-8, or write a letter such as é as \u00e9",
        ),
        ("topic list --command-config indirect", b"caf\xe9", "line 1 is not UTF-8"),
        (
            "standby render file",
            b"# M\xfcnchen\n[source] # M\xfcnchen\nname = 'caf\xe9'",
            "line 3 is not UTF-8",
        ),
    ];
    for (line, bytes, words) in cases {
        fs::write(sites.directory().join("file"), bytes)?;
        let told = sites.run(line).await?;
        ensure!(told.code != 0 && told.errors.contains(words), "{line}: {told:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_file_of_master_keys_in_utf_16_takes_another_key() -> Result<()> {
    let sites = Sites::without_clusters()?;
    let file = sites.directory().join("keys");
    sites.kagami("master-key new --file keys").await?;
    let first = fs::read_to_string(&file)?;
    fs::write(&file, Vec::from_iter(format!("\u{feff}{first}").encode_utf16().flat_map(u16::to_le_bytes)))?;
    sites.kagami("master-key new --file keys").await?;
    let both = fs::read_to_string(&file)?;
    ensure!(both.starts_with(&first) && both.len() > first.len());
    ensure!(file.metadata()?.permissions().mode() & 0o077 == 0);
    Ok(())
}
