//! For the commands that messages tell users to run.

/// `text` as one word of a shell.
pub(crate) fn quoted(text: &str) -> String {
    // With NUL allowed, quoting cannot fail.
    shlex::Quoter::new().allow_nul(true).quote(text).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_where_a_shell_would_split_them() {
        assert_eq!(quoted("config/kraft/server.properties"), "config/kraft/server.properties");
        assert_eq!(quoted("a b"), "'a b'");
        assert_eq!(quoted("a'b"), "\"a'b\"");
    }
}
