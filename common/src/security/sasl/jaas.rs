//! PURE: `sasl.jaas.config`. Only Kafka's own three modules are read: other modules load classes, read files and reach
//! URLs. An error says what is allowed and never quotes the text, because the text holds passwords.

use std::fmt;

use zeroize::Zeroizing;

use super::Mechanism;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const FORM: &str = "allowed is MODULE required username=\"...\" password=\"...\";";
const MODULES: &str = "allowed are the modules PlainLoginModule and ScramLoginModule of Kafka";

/// One login module with its options.
pub struct Jaas {
    module: &'static str,
    options: Vec<(String, Zeroizing<String>)>,
}

impl Jaas {
    pub fn parse(text: &str) -> Result<Jaas, &'static str> {
        let mut words = Words(text);
        let module = words.word().ok_or(FORM)?;
        let module =
            [PLAIN, SCRAM, OAUTH].into_iter().find(|known| *known == module.as_str()).ok_or(MODULES)?;
        let flag = words.word().ok_or(FORM)?.to_ascii_lowercase();
        if !matches!(flag.as_str(), "required" | "requisite" | "sufficient" | "optional") {
            return Err(FORM);
        }
        let mut options = Vec::new();
        while !words.take(';') {
            let name = words.word().filter(|_| words.take('=')).ok_or(FORM)?;
            options.push((name.as_str().to_owned(), words.word().ok_or(FORM)?));
        }
        words.skip_space();
        if words.0.is_empty() {
            Ok(Jaas { module, options })
        } else {
            Err("allowed is exactly one login module")
        }
    }

    pub fn module(&self) -> &'static str {
        self.module
    }

    pub fn module_of(mechanism: Mechanism) -> &'static str {
        match mechanism {
            Mechanism::Plain => PLAIN,
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => SCRAM,
            Mechanism::OAuthBearer => OAUTH,
        }
    }

    /// The options `user_NAME="password"`, as name and password.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().filter_map(|(name, value)| Some((name.strip_prefix("user_")?, value.as_str())))
    }

    /// Of a repeated option the last value counts, as in Kafka.
    fn option(&self, wanted: &str) -> Option<&str> {
        self.options.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    fn credentials(&self) -> Result<Credentials, &'static str> {
        if self.module == OAUTH {
            return Err(MODULES);
        }
        Ok(Credentials::new(self.option("username").ok_or(FORM)?, self.option("password").ok_or(FORM)?))
    }
}

/// What a client logs in with.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    user: String,
    password: Zeroizing<String>,
}

impl Credentials {
    pub fn new(user: &str, password: &str) -> Credentials {
        Credentials { user: user.to_owned(), password: Zeroizing::new(password.to_owned()) }
    }

    /// From a client's configuration. Another option is an error, because the option would have no effect.
    pub fn of_jaas(text: &str) -> Result<Credentials, &'static str> {
        let jaas = Jaas::parse(text)?;
        let credentials = jaas.credentials()?;
        if jaas.options.len() > 2 {
            return Err("allowed are the options username and password, once each");
        }
        Ok(credentials)
    }

    /// A broker's own identity, which stands among the users of the listener for brokers.
    pub fn of_listener_jaas(text: &str) -> Result<Credentials, &'static str> {
        Jaas::parse(text)?.credentials()
    }

    pub fn user(&self) -> &str {
        &self.user
    }

    pub(super) fn password(&self) -> &str {
        &self.password
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The text that is not read yet.
struct Words<'a>(&'a str);

impl Words<'_> {
    /// Comments count as space.
    fn skip_space(&mut self) {
        loop {
            self.0 = self.0.trim_start();
            let (comment, end) = match self.0.split_at_checked(2) {
                Some(("//", comment)) => (comment, "\n"),
                Some(("/*", comment)) => (comment, "*/"),
                _ => return,
            };
            self.0 = comment.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn take(&mut self, sign: char) -> bool {
        self.skip_space();
        let Some(rest) = self.0.strip_prefix(sign) else { return false };
        self.0 = rest;
        true
    }

    fn word(&mut self) -> Option<Zeroizing<String>> {
        if let Some(quote) = ['"', '\''].into_iter().find(|quote| self.take(*quote)) {
            return self.up_to(quote);
        }
        let end = self.0.find(|letter: char| letter.is_whitespace() || "=;\"'".contains(letter));
        let (word, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
        self.0 = rest;
        (!word.is_empty()).then(|| Zeroizing::new(word.to_owned()))
    }

    /// A backslash means what it means to Java's `StreamTokenizer`. Else one text would give two passwords.
    fn up_to(&mut self, quote: char) -> Option<Zeroizing<String>> {
        let mut word = Zeroizing::new(String::new());
        loop {
            match self.letter()? {
                '\\' => word.push(self.escaped()?),
                letter if letter == quote => return Some(word),
                letter => word.push(letter),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        let most_digits = if self.0.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        let digits = self.0.chars().take(most_digits).take_while(|letter| letter.is_digit(8)).count();
        if digits > 0 {
            let (octal, rest) = self.0.split_at(digits);
            self.0 = rest;
            return u8::from_str_radix(octal, 8).ok().map(char::from);
        }
        Some(match self.letter()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        })
    }

    fn letter(&mut self) -> Option<char> {
        let mut letters = self.0.chars();
        let letter = letters.next();
        self.0 = letters.as_str();
        letter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_modules_and_two_options_pass() {
        let plain = "org.apache.kafka.common.security.plain.PlainLoginModule";
        for good in [
            format!("{plain} required username=\"a\" password=\"b;\\\"c\";"),
            format!("  {plain}\n  required\n username = alice\n password=secret ;\n"),
            "org.apache.kafka.common.security.scram.ScramLoginModule required password=\"p\" username=\"u\";"
                .to_owned(),
        ] {
            assert!(Credentials::of_jaas(&good).is_ok(), "{good}");
        }
        for bad in [
            String::new(),
            plain.to_owned(),
            format!("{plain} required;"),
            format!("{plain} required username=\"a\";"),
            format!("{plain} required username=\"a\" password=\"b\""),
            format!("{plain} required username=\"a\" password=\"b;"),
            format!("{plain} required username=\"a\" password=\"b\"; {plain} required;"),
            format!("{plain} required username=\"a\" password=\"b\" tokenauth=\"true\";"),
            format!("{plain} required username=\"a\" username=\"c\" password=\"b\";"),
            format!("{plain} always username=\"a\" password=\"b\";"),
            "com.sun.security.auth.module.JndiLoginModule required username=\"a\" password=\"b\";".to_owned(),
            "com.sun.security.auth.module.Krb5LoginModule required keyTab=\"/etc/passwd\";".to_owned(),
        ] {
            assert!(Credentials::of_jaas(&bad).is_err(), "{bad}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_is_a_panic(text in "(org.apache.kafka.common.security.plain.PlainLoginModule (required )?)?[a-z0-7=\"; \\\\\u{e9}]{0,40}") {
            let _ = Credentials::of_jaas(&text);
        }
    }
}
