//! The answer to the command's first try is lost: the next try hears what the first try has done, and must not take it
//! for a failure.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{kagami, text};

const CREATE_TOPICS: i16 = 19;
const DELETE_TOPICS: i16 = 20;

/// A cluster of one broker.
struct Cluster {
    process: Child,
    _directory: tempfile::TempDir,
    address: String,
}

impl Cluster {
    fn start() -> Cluster {
        let port = common::network::ports::unused_ports(3).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kagami"));
        let directory = tempfile::tempdir().unwrap();
        command.args(["dev", "--port", &port.to_string(), "--directory"]).arg(directory.path());
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().expect("the program starts");
        // It names its address as soon as it serves.
        let mut first_line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut first_line).unwrap();
        let address = first_line.split_whitespace().last().expect("an address").to_owned();
        Cluster { process, _directory: directory, address }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Nothing is left to do if it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).ok()?;
    Some([&length[..], &frame].concat())
}

/// An address that leads to the broker and loses the first answer to one kind of request. Where `instead` is given, the
/// broker never gets that request: something else happens.
fn losing(broker: &str, api_key: i16, instead: Option<Box<dyn Fn() + Send + Sync>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (broker, has_lost, instead) =
        (broker.to_owned(), Arc::new(AtomicBool::new(false)), Arc::new(instead));
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let (mut client, mut server) = (client.unwrap(), TcpStream::connect(&broker).unwrap());
            let (has_lost, instead) = (has_lost.clone(), instead.clone());
            std::thread::spawn(move || {
                while let Some(request) = frame(&mut client) {
                    let is_it =
                        request[4..6] == api_key.to_be_bytes() && !has_lost.swap(true, Ordering::SeqCst);
                    if let (true, Some(instead)) = (is_it, &*instead) {
                        return instead();
                    }
                    server.write_all(&request).unwrap();
                    let Some(answer) = frame(&mut server) else { return };
                    if is_it || client.write_all(&answer).is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

#[test]
fn a_topic_that_the_first_try_has_made_or_deleted_is_no_failure() {
    let cluster = Cluster::start();
    let topic = |verb: &str, server: &str, more: &[&str]| {
        let output =
            kagami(&[&["topic", verb, "--bootstrap-server", server, "--topic", "orders"], more].concat());
        (output.status.code(), text(&output.stdout) + &text(&output.stderr))
    };
    let made = ["--partitions", "3", "--config", "cleanup.policy=compact"];

    let server = losing(&cluster.address, CREATE_TOPICS, None);
    assert_eq!(topic("create", &server, &made), (Some(0), "Created topic orders.\n".to_owned()));
    let (code, said) = topic("create", &cluster.address, &made);
    assert!(code == Some(1) && said.contains("TOPIC_ALREADY_EXISTS"), "another command: {code:?}: {said}");
    let server = losing(&cluster.address, CREATE_TOPICS, None);
    let (code, said) = topic("create", &server, &made);
    assert!(
        code == Some(1) && said.contains("TOPIC_ALREADY_EXISTS"),
        "it was there before: {code:?}: {said}"
    );

    let server = losing(&cluster.address, DELETE_TOPICS, None);
    assert_eq!(topic("delete", &server, &[]), (Some(0), "Deleted topic orders.\n".to_owned()));
    let server = losing(&cluster.address, DELETE_TOPICS, None);
    let (code, said) = topic("delete", &server, &[]);
    assert!(code == Some(1) && said.contains("UNKNOWN_TOPIC"), "it never was there: {code:?}: {said}");

    // Somebody else makes a topic of that name in another way, just when the first try is lost.
    let direct = cluster.address.clone();
    let other = move || {
        let target = ["topic", "create", "--bootstrap-server", &direct, "--topic", "orders"];
        assert!(kagami(&[&target[..], &["--partitions", "2"]].concat()).status.success());
    };
    let server = losing(&cluster.address, CREATE_TOPICS, Some(Box::new(other)));
    let (code, said) = topic("create", &server, &made);
    assert!(
        code == Some(1) && said.contains("TOPIC_ALREADY_EXISTS"),
        "it is another topic: {code:?}: {said}"
    );
}
