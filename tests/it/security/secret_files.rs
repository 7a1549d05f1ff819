//! Files with secrets, as editors save them.

use std::fs;

use anyhow::{Result, ensure};
use kagami_tests::sites::Sites;
use tokio::net::TcpListener;

#[tokio::test]
async fn each_master_key_counts_with_any_line_end_and_after_a_byte_order_mark() -> Result<()> {
    let sites = Sites::without_clusters()?;
    for _ in 0..2 {
        sites.kagami("master-key new --file keys").await?;
    }
    let (file, list) = (sites.directory().join("keys"), "master-key list --file keys");
    let (text, both) = (fs::read_to_string(&file)?, sites.kagami(list).await?);
    for saved in [text.replace('\n', " # a note\r"), format!("\u{feff}{}", text.replace('\n', "\r\n"))] {
        fs::write(&file, saved)?;
        assert_eq!(sites.kagami(list).await?, both);
    }
    Ok(())
}

#[tokio::test]
async fn a_ca_signs_after_its_files_got_a_byte_order_mark() -> Result<()> {
    let sites = Sites::without_clusters()?;
    sites.kagami("certificate ca --dir ca").await?;
    for file in ["ca/ca.pem", "ca/ca.key"].map(|name| sites.directory().join(name)) {
        fs::write(&file, format!("\u{feff}{}", fs::read_to_string(&file)?))?;
    }
    sites.kagami("certificate client anna --dir ca").await.map(drop)
}

#[tokio::test]
async fn the_console_warns_of_a_space_after_its_password() -> Result<()> {
    let (sites, silent_cluster) = (Sites::without_clusters()?, TcpListener::bind("127.0.0.1:0").await?);
    fs::write(sites.directory().join("password"), "a long password \r\n")?;
    let flags = format!("--cluster {} --listen 127.0.0.1:0", silent_cluster.local_addr()?);
    let mut console = sites.spawn(&format!("console {flags} --password-file password"))?;
    console.await_text("Ctrl-C").await?;
    ensure!(console.errors().contains("ends with a space"), "{}", console.errors());
    Ok(())
}
