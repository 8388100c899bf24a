//! Parses the JAAS file (`java.security.auth.login.config`), which configures SASL.
//!
//! The file consists of sections of the form `Name { module flag option="value" ...; ... };`. Only
//! the server's section is used. Its `user_NAME="password"` options define the users, as for
//! ZooKeeper's `DigestLoginModule`, and the options of a `Krb5LoginModule` name the server's
//! Kerberos principal and keytab. No error message or debug output contains a password.
//!
//! Spec: `spec/server/clients.md`.

pub use keepright_security::tls::Password;
use std::collections::BTreeMap;

/// A syntax error in a JAAS file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct SyntaxError {
    /// The line number, starting at 1.
    pub line: usize,
    /// A description of the error.
    pub problem: &'static str,
}

/// The settings in one section of a JAAS file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Section {
    /// The users for DIGEST-MD5.
    pub users: Users,
    /// The options of the first `Krb5LoginModule`, if there is one.
    pub kerberos: Option<KerberosModule>,
}

/// The options of a `Krb5LoginModule` that matter to a server.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KerberosModule {
    /// The option `principal`.
    pub principal: Option<String>,
    /// The option `keyTab`.
    pub keytab: Option<String>,
}

/// Returns the settings in `section`, or `None` if the file has no such section.
///
/// # Errors
/// Fails if any part of `text` has invalid syntax.
pub fn section(text: &str, section: &str) -> Result<Option<Section>, SyntaxError> {
    let chars = text.chars().peekable();
    let line = 1;
    let mut reader = Reader { chars, line };
    let mut found = None;
    while let Some(name) = reader.next()? {
        let settings = reader.section()?;
        if name.into_text() == section {
            found = Some(settings);
        }
    }
    Ok(found)
}

/// Maps user names to passwords.
pub type Users = BTreeMap<String, Password>;

#[derive(PartialEq, Eq)]
enum Token {
    /// A word or a quoted string.
    Text(String),
    /// One of `{`, `}`, `;` and `=`.
    Punctuation(char),
}

impl Token {
    fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Punctuation(sign) => sign.into(),
        }
    }
}

struct Reader<'a> {
    chars: std::iter::Peekable<std::str::Chars<'a>>,
    line: usize,
}

impl Reader<'_> {
    fn fail<T>(&self, problem: &'static str) -> Result<T, SyntaxError> {
        let line = self.line;
        Err(SyntaxError { line, problem })
    }

    fn char(&mut self) -> Option<char> {
        let next = self.chars.next();
        self.line += usize::from(next == Some('\n'));
        next
    }

    /// Parses a section from its opening brace to the semicolon after its closing brace.
    fn section(&mut self) -> Result<Section, SyntaxError> {
        if self.next()? != Some(Token::Punctuation('{')) {
            return self.fail("the name of a section must be followed by {");
        }
        let mut section = Section::default();
        let mut last = None::<String>;
        let mut is_in_kerberos_module = false;
        loop {
            match self.next()? {
                None => return self.fail("the section is not closed"),
                Some(Token::Punctuation('}')) => break,
                Some(Token::Punctuation('=')) => {
                    let (Some(key), Some(value)) = (last.take(), self.next()?) else {
                        return self.fail("= must be between an option and its value");
                    };
                    let value = value.into_text();
                    let module = section.kerberos.as_mut().filter(|_| is_in_kerberos_module);
                    match (key.as_str(), module) {
                        ("principal", Some(module)) => module.principal = Some(value),
                        ("keyTab", Some(module)) => module.keytab = Some(value),
                        (key, _) => {
                            let user = key.strip_prefix("user_").map(str::to_owned);
                            section.users.extend(user.zip(Some(Password(value))));
                        }
                    }
                }
                Some(Token::Punctuation(_)) => (last, is_in_kerberos_module) = (None, false),
                Some(Token::Text(text)) if text.ends_with(".Krb5LoginModule") => {
                    is_in_kerberos_module = section.kerberos.is_none();
                    section.kerberos.get_or_insert_default();
                }
                // Remember a word in case it is an option name. Other modules and flags are
                // ignored.
                Some(Token::Text(text)) => last = Some(text),
            }
        }
        match self.next()? {
            Some(Token::Punctuation(';')) => Ok(section),
            _ => self.fail("a section must end with };"),
        }
    }

    /// Returns the next word, quoted string or punctuation character.
    fn next(&mut self) -> Result<Option<Token>, SyntaxError> {
        while let Some(first) = self.char() {
            match (first, self.chars.peek()) {
                _ if first.is_whitespace() => {}
                ('#', _) | ('/', Some('/')) => while self.char().is_some_and(|c| c != '\n') {},
                ('/', Some('*')) => self.skip_comment()?,
                ('{' | '}' | ';' | '=', _) => return Ok(Some(Token::Punctuation(first))),
                ('"' | '\'', _) => return Ok(Some(Token::Text(self.quoted(first)?))),
                _ => return Ok(Some(Token::Text(self.word(first)))),
            }
        }
        Ok(None)
    }

    /// Skips a block comment after its first slash.
    fn skip_comment(&mut self) -> Result<(), SyntaxError> {
        self.char();
        while let Some(c) = self.char() {
            if c == '*' && self.chars.next_if_eq(&'/').is_some() {
                return Ok(());
            }
        }
        self.fail("a comment is not closed")
    }

    fn quoted(&mut self, end: char) -> Result<String, SyntaxError> {
        let mut text = String::new();
        loop {
            match self.char() {
                Some('\\') => text.extend(self.char()),
                Some(c) if c == end => return Ok(text),
                Some('\n') | None => return self.fail("a quoted string is not closed"),
                Some(c) => text.push(c),
            }
        }
    }

    fn word(&mut self, first: char) -> String {
        let ends = |c: &char| c.is_whitespace() || "{};=\"'".contains(*c);
        let rest = std::iter::from_fn(|| self.chars.next_if(|c| !ends(c)));
        std::iter::once(first).chain(rest).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(text: &str) -> Vec<(String, String)> {
        let users = section(text, "Server").unwrap().unwrap().users;
        users.into_iter().map(|(n, p)| (n, p.0)).collect()
    }

    fn pair(user: &str, password: &str) -> (String, String) {
        (user.to_owned(), password.to_owned())
    }

    #[test]
    fn users_are_found_among_comments_and_other_sections() {
        let text = r#"
            // one
            Client { a.B required username="c" password="p"; };
            Server { /* two
                * lines */
                org.apache.zookeeper.server.auth.DigestLoginModule required # three
                user_super="super_secret"
                debug=true user_ann = "a \"b\" = ; }";
            };"#;
        let expected = [pair("ann", "a \"b\" = ; }"), pair("super", "super_secret")];
        assert_eq!(read(text), expected);
        assert_eq!(section(text, "Other"), Ok(None));
        assert_eq!(section("", "Server"), Ok(None));
    }

    #[test]
    fn syntax_error_has_its_line_number() {
        let cases = [
            ("Server\n{ a required", 2, "is not closed"),
            ("Server x {};", 1, "followed by {"),
            ("Server {\n a=\"b\n\"; };", 3, "quoted string"),
            ("Server {\n = x; };", 2, "= must be between"),
            ("Server { a b; }", 1, "end with };"),
            ("/* x", 1, "comment"),
        ];
        for (text, line, problem) in cases {
            let error = section(text, "Server").unwrap_err();
            assert!(
                error.line == line && error.problem.contains(problem),
                "{text}: {error}"
            );
        }
    }

    #[test]
    fn debug_output_omits_passwords() {
        let users = section("Server { m required user_a=\"secret\"; };", "Server");
        assert!(!format!("{users:?}").contains("secret"));
    }

    proptest! {
        #[test]
        fn parser_never_panics(text in r#"([Sserv ]|[{};="'/*#\\\n]|user_a|Server \{)*"#) {
            let _ = section(&text, "Server");
        }
    }
}
