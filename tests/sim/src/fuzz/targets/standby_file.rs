//! The file of `kagami standby`, which also has the tables of `kagami mirror apply`.

use crate::fuzz::{Target, Trail, bound};

const SHAPES: [&str; 2] = [
    "[nodes]\ncontrollers = ['c1.example.com', '192.0.2.1', '2001:db8::1']\nbrokers = ['b1']",
    "[kubernetes]\nnamespace = 'kafka'\nimage = 'kagami:1'\naddress = 'b-{id}:9094'\nbrokers = 4\nstorage = '1Ti'",
];
const REST: &str = "[source]\nname = 'paris'\nadmin = 'a'\nbootstrap = 'k:9093'\nallow = ['copy', 'fence']\n\
    [bucket]\nurl = 's3://backup/berlin'\nendpoint = 'https://store:9000'\ncredentials = 's'\n\
    [broker]\n'num.partitions' = 3\n'super.users' = 'User:anna'\n\
    [authentication.certificates]\nca = 'c'\nmapping_rules = 'RULE:^CN=(.*)$/$1/L,DEFAULT'\n\
    [authentication.plain]\nusers = 'u'\n\
    [authentication.oauth]\njwks_url = 'file:/keys'\nissuer = 'company'\naudience = 'kafka'\n\
    [mirrors.dr]\nsource = 'paris'\ntopics = ['orders.*']\nconfig = { 'mirror.quotas.include' = '*' }\n";

pub struct StandbyFiles;

impl Target for StandbyFiles {
    fn seeds(&self) -> Vec<Vec<u8>> {
        SHAPES.map(|shape| format!("name = 'berlin'\n{shape}\n{REST}").into_bytes()).into()
    }

    fn bound_bytes(&self, input: &[u8]) -> usize {
        // A regular expression may take ten mebibytes when it is compiled.
        bound(32 << 20, 256, input)
    }

    fn longest_input_bytes(&self) -> usize {
        1200
    }

    fn run(&mut self, input: &[u8]) -> Trail {
        let (mut trail, text) = (Trail::default(), common::text::decode(input));
        let checked = cli::check_standby_file(&text).inspect_err(|why| {
            let line = why.split([' ', ':']).nth(1).and_then(|line| line.parse::<usize>().ok());
            assert!(line.is_some_and(|line| line <= text.split('\n').count()), "no line of the file: {why}");
        });
        if trail.result(checked).is_some() {
            trail.accept();
        }
        trail
    }
}
