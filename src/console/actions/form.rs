//! The form of an action, and the words of its command. Synchronous.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use maud::{Markup, html};

use super::{
    Action,
    seen::{self, Seen},
};
use crate::{
    layout::{Document, document},
    query::{Query, href},
};

pub(super) enum Input {
    /// With a hint.
    Line(&'static str),
    Lines(&'static str),
    /// It is never sent back.
    Password,
    Choice(&'static [&'static str]),
}

pub(super) struct Field {
    pub(super) name: &'static str,
    label: &'static str,
    input: Input,
    is_required: bool,
}

pub(super) const fn required(name: &'static str, label: &'static str, input: Input) -> Field {
    Field { name, label, input, is_required: true }
}

pub(super) const fn optional(name: &'static str, label: &'static str, input: Input) -> Field {
    Field { name, label, input, is_required: false }
}

/// `text` as one word of a shell.
pub(super) fn quote(text: &str) -> String {
    match !text.is_empty()
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-:=,/".contains(c))
    {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

impl Query {
    /// A field as a word of a command; its name in capitals while it is empty.
    pub(super) fn word(&self, name: &str) -> String {
        self.given(name).map_or_else(|| name.to_uppercase(), |_| quote(self.get(name)))
    }

    /// The option and the field, unless that is empty.
    pub(super) fn option(&self, option: &str, name: &str) -> String {
        self.given(name).map(|text| format!(" {option} {}", quote(text))).unwrap_or_default()
    }
}

/// Changes with any field, which makes a preview outdated.
pub(super) fn fingerprint(action: &Action, input: &Query) -> String {
    let mut hasher = DefaultHasher::new();
    action.fields.iter().for_each(|field| input.get(field.name).hash(&mut hasher));
    hasher.finish().to_string()
}

pub(super) fn check(action: &Action, input: &Query, runs: bool) -> Result<(), String> {
    for field in action.fields {
        let (label, value) = (field.label, input.get(field.name));
        match field.input {
            _ if field.is_required && value.is_empty() => {
                return Err(format!("{label} is required."));
            }
            Input::Choice(all) if !value.is_empty() && !all.contains(&value) => {
                return Err(format!("{label} {value} is invalid: use one of {}.", all.join(", ")));
            }
            _ => {}
        }
    }
    let name = input.get(action.fields[0].name);
    if runs && action.danger.is_some() && input.get("confirm") != name {
        return Err(format!("Nothing was changed: type {name} to confirm."));
    }
    Ok(())
}

pub(super) fn command(action: &Action, input: &Query) -> String {
    let mut input = input.clone();
    for field in action.fields {
        if let Input::Choice(all) = field.input
            && !all.contains(&input.get(field.name))
        {
            input.set(field.name, all[0]);
        }
    }
    (action.command)(&input)
}

/// Nothing for an action that no command does.
pub(super) fn show_command(command: &str) -> Markup {
    if command.is_empty() {
        return html! {};
    }
    html! {
        h2 { "The same on the command line" }
        pre.command { (command) }
        p.quiet { "With a profile, or with --bootstrap-server." }
    }
}

pub(super) fn render(
    action: &Action,
    input: &Query,
    ticket: &str,
    error: Option<&str>,
    preview: Option<(&Markup, &str)>,
) -> Document {
    let can_run = preview.is_some() || !action.has_preview;
    let command = command(action, input);
    let target = href(&format!("/do/{}", action.name));
    let content = html! {
        @if let Some(why) = error { p.bad role="alert" { (why) } }
        form.action method="post" action=(target) autocomplete="off" {
            @for field in action.fields {
                label { (field.label) (control(field, input.get(field.name))) }
            }
            input type="hidden" name="ticket" value=(ticket);
            @if let Some(topic) = Seen::of(input) {
                (topic.show())
                input type="hidden" name=(seen::FIELD) value=(input.get(seen::FIELD));
            }
            @if let Some((shown, plan)) = preview {
                (shown)
                input type="hidden" name="plan" value=(plan);
                input type="hidden" name="previewed" value=(fingerprint(action, input));
            }
            @if let Some(danger) = action.danger.filter(|_| can_run) {
                p.notice { (danger) }
                label {
                    "Type the " (action.fields[0].label.to_lowercase()) " again to confirm"
                    input name="confirm" required;
                }
            }
            p.actions {
                @if can_run { button name="step" value="run" { (action.title) } }
                @if action.has_preview || !command.is_empty() {
                    button.plain[can_run] name="step" value="preview" formnovalidate {
                        @if action.has_preview { "Preview" } @else { "Update the command" }
                    }
                }
            }
        }
        (show_command(&command))
    };
    document(action.section, action.title, None, &content)
}

fn control(&Field { name, ref input, is_required, .. }: &Field, value: &str) -> Markup {
    let rows = value.lines().count().clamp(5, 20);
    html! { @match input {
        Input::Line(hint) => {
            input name=(name) value=(exact(value)) placeholder=(hint) required[is_required];
        }
        // Browsers drop a line break that follows the tag.
        Input::Lines(hint) => textarea name=(name) rows=(rows) placeholder=(hint) {
            "\n" (exact(value))
        },
        Input::Password => {
            input type="password" name=(name) autocomplete="new-password" required;
        }
        Input::Choice(all) => select name=(name) {
            @for choice in *all { option value=(choice) selected[*choice == value] { (choice) } }
        },
    } }
}

/// A page spells control characters out, but a field that is shown again must submit what it had.
fn exact(value: &str) -> Markup {
    html! { @for c in value.chars() {
        // HTML has no references for NUL and the C1 controls.
        @if matches!(c, '\x01'..='\x1f' | '\x7f' | '\u{a0}'..) {
            (maud::PreEscaped(format!("&#{};", u32::from(c))))
        } @else { (c) }
    } }
}
