//! `kagami dev` listens where it is told to, and ends as the daemons do.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::kagami;

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn dev_opens_only_its_broker_to_other_addresses_and_only_on_request() {
    for (flag, is_open) in [(None, false), (Some("--all-interfaces"), true)] {
        let port = common::network::ports::unused_ports(3).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kagami"));
        command.args(["dev", "--port", &port.to_string(), "--directory"]).arg(directory.path()).args(flag);
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let (mut output, mut first_line) = (BufReader::new(process.stdout.take().unwrap()), String::new());
        output.read_line(&mut first_line).unwrap();
        let reached = [port, port + 1, port + 2].map(|port| TcpStream::connect(("127.0.0.2", port)).is_ok());
        process.kill().unwrap();
        process.wait().unwrap();
        assert!(first_line.contains(&format!("127.0.0.1:{port}")), "{first_line}");
        assert_eq!(reached, [is_open, false, false], "{flag:?}");
    }
}

#[test]
fn dev_ends_with_the_reason_if_its_broker_cannot_go_on() {
    let port = common::network::ports::unused_ports(3).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let mut command = Command::new(env!("CARGO_BIN_EXE_kagami"));
    command.args(["dev", "--port", &port.to_string(), "--directory"]).arg(directory.path());
    command.stdout(Stdio::piped()).stderr(File::create(path("errors")).unwrap());
    let mut process = command.spawn().expect("the program starts");
    // It names its address as soon as it serves.
    let (mut output, mut first_line) = (BufReader::new(process.stdout.take().unwrap()), String::new());
    output.read_line(&mut first_line).unwrap();
    let address = first_line.split_whitespace().last().expect("an address");

    // The broker loses its only log directory, and notices that at the next new log.
    let broken = fs::rename(path("broker"), path("gone")).and_then(|()| fs::write(path("broker"), ""));
    kagami(&[
        "topic",
        "create",
        "--bootstrap-server",
        address,
        "--topic",
        "t",
        "--partitions",
        "1",
        "--timeout",
        "10",
    ]);
    let deadline = Instant::now() + Duration::from_secs(120);
    while process.try_wait().unwrap().is_none() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
    // Nothing is left to do if it has ended already.
    let _ = process.kill();
    let code = process.wait().unwrap().code();
    broken.unwrap();
    let errors = fs::read_to_string(path("errors")).unwrap();
    assert_eq!(code, Some(1), "{errors}");
    let reason = errors.lines().find(|line| line.contains("the broker cannot go on"));
    assert!(reason.is_some_and(|line| line.contains("no log directory is left")), "{errors}");
}

#[test]
fn dev_gives_its_broker_only_the_witness_of_a_file() {
    let port = common::network::ports::unused_ports(4).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let endpoint = format!("endpoint=https://127.0.0.1:{}", port + 3);
    let keys = [
        "url=s3://w",
        &endpoint,
        "access.key.id=a",
        "secret.access.key=b",
        "ssl.truststore.location=gone.pem",
    ];
    let lines = keys.map(|key| format!("witness.store.{key}\n")).concat();
    fs::write(directory.path().join("file"), format!("num.partitions=wrong\n{lines}")).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kagami"));
    command.args(["dev", "--port", &port.to_string(), "--directory", "data", "--witness", "file"]);
    let mut process =
        command.current_dir(&directory).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // This returns when the program ends, or when it serves although it should not.
    BufReader::new(process.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    process.kill().unwrap();
    let errors = String::from_utf8(process.wait_with_output().unwrap().stderr).unwrap();
    assert!(errors.contains("witness.store.ssl.truststore.location"), "{errors}");
}
