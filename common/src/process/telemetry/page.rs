//! PURE: the text of metrics whose values a node reads at the time of a scrape. Such metrics cost requests nothing.

use std::fmt::Write as _;

/// Lines in the OpenMetrics format.
#[derive(Debug)]
pub struct Page<'a> {
    text: &'a mut String,
    prefix: &'static str,
}

/// The samples of one metric. A metric without samples still has its description on the page.
#[derive(Debug)]
pub struct Samples<'a> {
    text: &'a mut String,
    name: String,
}

impl<'a> Page<'a> {
    pub(super) fn new(text: &'a mut String, prefix: &'static str) -> Page<'a> {
        Page { text, prefix }
    }

    /// The help is a sentence without its full stop.
    pub fn gauge(&mut self, name: &str, help: &str) -> Samples<'_> {
        self.describe(name, help, "gauge", "")
    }

    /// The name is given without `_total`.
    pub fn counter(&mut self, name: &str, help: &str) -> Samples<'_> {
        self.describe(name, help, "counter", "_total")
    }

    fn describe(&mut self, name: &str, help: &str, kind: &str, suffix: &str) -> Samples<'_> {
        let name = format!("{}_{name}", self.prefix);
        // Writing into a string cannot fail.
        let _ = writeln!(self.text, "# HELP {name} {help}.\n# TYPE {name} {kind}");
        Samples { text: self.text, name: name + suffix }
    }
}

impl Samples<'_> {
    /// The only sample of a metric without labels. `None` leaves the sample out.
    pub fn set(mut self, value: impl Into<Option<f64>>) {
        self.add(&[], value);
    }

    /// `None` leaves the sample out.
    pub fn add(&mut self, labels: &[(&str, &str)], value: impl Into<Option<f64>>) {
        let Some(value) = value.into() else { return };
        let labels: Vec<String> = labels.iter().map(|(name, value)| label(name, value)).collect();
        let _ = match labels.is_empty() {
            true => writeln!(self.text, "{} {value}", self.name),
            false => writeln!(self.text, "{}{{{}}} {value}", self.name, labels.join(",")),
        };
    }
}

/// One wrong letter in a directory's name would make Prometheus refuse the whole page.
fn label(name: &str, value: &str) -> String {
    format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

#[cfg(test)]
mod tests {
    use super::Page;

    #[test]
    fn a_label_cannot_break_the_page_and_an_absent_value_has_no_line() {
        let mut text = String::new();
        let mut page = Page::new(&mut text, "k");
        page.counter("c", "C").add(&[("a", "\"\\\n"), ("b", "")], 2.0);
        page.gauge("absent", "A").set(None);
        page.gauge("unknown", "U").set(f64::NAN);
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(samples, [r#"k_c_total{a="\"\\\n",b=""} 2"#, "k_unknown NaN"]);
        assert!(text.contains("# HELP k_absent A.\n# TYPE k_absent gauge\n"), "{text}");
    }
}
