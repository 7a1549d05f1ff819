//! What the demo prints: one line for each step, whether all checks passed, and what to try next.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use cli_support::failure::Failure;
use cli_support::output;
use common::words;
use serde_json::{Value, json};

/// The longest name of a step.
const NAME_COLUMNS: usize = 30;
const TO_TRY: [(&str, &str); 6] = [
    ("kagami demo", "fails over a consumer group, and compares both logs"),
    ("kagami demo --sync", "loses the source under load, and no acknowledged record"),
    ("kagami demo --witness", "fails over without an operator"),
    ("kagami demo --backup", "loses both clusters, and rebuilds one from its backup"),
    ("kagami dev", "starts a cluster on port 9092 for your own Kafka clients"),
    ("kagami runbook source-lost", "shows the steps of a real failover"),
];

pub struct Report {
    is_terminal: bool,
    steps: Vec<Value>,
    failed: usize,
}

impl Report {
    pub fn new() -> Report {
        Report { is_terminal: std::io::stdout().is_terminal(), steps: Vec::new(), failed: 0 }
    }

    /// Only on a terminal, where the next line replaces this one.
    pub fn progress(&self, what: &str, line: &str) {
        if self.is_terminal {
            self.end_progress();
            print!("  {what:<NAME_COLUMNS$}  {line}");
            let _ = std::io::stdout().flush();
        }
    }

    pub fn step(&mut self, what: &str, result: &str, took: Duration) {
        self.line(what, result, true, &words::duration(took));
    }

    pub fn check(&mut self, what: &str, holds: bool, result: &str) {
        self.failed += usize::from(!holds);
        self.line(what, result, holds, if holds { "ok" } else { "FAILED" });
    }

    fn line(&mut self, what: &str, result: &str, holds: bool, remark: &str) {
        self.end_progress();
        println!("• {what:<NAME_COLUMNS$}  {result}  ({remark})");
        self.steps.push(json!({ "step": what, "detail": result, "held": holds }));
    }

    fn end_progress(&self) {
        if self.is_terminal {
            output::steer("\r\x1b[2K");
        }
    }

    /// `own_command` has started this demo.
    pub fn summary(self, took: Duration, own_command: &str) -> Result<(), Failure> {
        output::fields(json!({ "steps": self.steps, "took_ms": took.as_millis() }));
        if self.failed > 0 {
            return Err(Failure::refused(format!(
                "{} of the demo failed",
                words::count(self.failed, "check")
            )));
        }
        println!("\nAll checks passed in {}. All clusters have stopped. To try next:", words::duration(took));
        for (command, purpose) in TO_TRY.into_iter().filter(|(command, _)| *command != own_command) {
            println!("  {command:<NAME_COLUMNS$}  {purpose}");
        }
        println!("In docs/start/tutorial.md you set up a mirror yourself, fail over, and fail back.");
        Ok(())
    }
}

/// A size for people.
pub fn bytes(count: u64) -> String {
    bytesize::ByteSize(count).display().iec().to_string()
}
