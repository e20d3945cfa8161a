//! What the manual says one can type gives what it says.

use std::{fs, process::Command};

/// The `n`th block in fences after the words `after`.
fn block<'a>(page: &'a str, after: &str, n: usize) -> &'a str {
    let rest = page.split_once(after).expect("the page has this sentence").1;
    let block = rest.split("```").nth(n * 2 + 1).expect("a block follows");
    block.split_once('\n').unwrap().1
}

#[test]
fn the_example_of_the_history_checker_runs() {
    let page = fs::read_to_string("docs/histcheck.md").unwrap();
    let (events, response) = (block(&page, "An example:", 0), block(&page, "An example:", 1));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), events).unwrap();
    let mut checker = Command::new(env!("CARGO_BIN_EXE_vltava"));
    let done = checker.arg("histcheck").arg(file.path()).output().unwrap();
    assert_eq!(done.status.code(), Some(1));
    let said = String::from_utf8(done.stdout).unwrap() + &String::from_utf8(done.stderr).unwrap();
    for line in response.lines() {
        assert!(said.lines().any(|l| l == line), "{line}\nis not in\n{said}");
    }
}
