//! `kafka-delegation-tokens`: tokens with which others act as their owner for a while (KIP-48,
//! `DelegationTokenCommand`).

use std::{fmt::Write as _, process::ExitCode};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use clap::Parser;
use serde_json::{Value, json};

use super::{
    admin::{self, Admin, AdminError},
    args,
    output::{fail, print},
    table::{self, Cell, Table, Width},
};
pub(crate) use crate::admin::delegation_tokens::{find, owner};
use crate::bootstrap::Servers;
use crate::{
    base::{Principal, civil::Civil, principal::NoPrincipal},
    wire::api::tokens::{
        CreatableRenewers, CreateDelegationTokenRequest, DescribeDelegationTokenOwner,
        DescribedDelegationToken, DescribedDelegationTokenRenewer, ExpireDelegationTokenRequest,
        RenewDelegationTokenRequest,
    },
};

/// This tool helps to create, renew, expire, or describe delegation tokens.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// Create a new token.
    #[arg(long)]
    create: bool,
    /// Renew a token.
    #[arg(long)]
    renew: bool,
    /// Expire a token.
    #[arg(long)]
    expire: bool,
    /// Describe the tokens of the given owners, or all tokens that you may describe.
    #[arg(long)]
    describe: bool,
    /// The token owner, such as User:alice. Default with --create: the requester.
    #[arg(long, value_name = "TYPE:NAME", num_args = 0..=1)]
    owner_principal: Vec<String>,
    /// A principal that may renew the token, besides its owner.
    #[arg(long, value_name = "TYPE:NAME", num_args = 0..=1)]
    renewer_principal: Vec<String>,
    /// The token's maximum lifetime in milliseconds; -1 for delegation.token.max.lifetime.ms.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    max_life_time_period: Option<i64>,
    /// The renewal period in milliseconds; -1 for delegation.token.expiry.time.ms.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    renew_time_period: Option<i64>,
    /// The time until the token expires, in milliseconds; -1 to expire it immediately.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    expiry_time_period: Option<i64>,
    /// The HMAC of the token, as it was printed.
    #[arg(long)]
    hmac: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let mut out = String::new();
    let done = carry_out(&arguments, &mut out);
    if !arguments.json {
        _ = print(&out);
    }
    match done {
        Ok(value) if arguments.json => print(&table::json(value)),
        Ok(_) => ExitCode::SUCCESS,
        Err(e) => fail(&e.with_class()),
    }
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    let actions =
        [(a.create, "create"), (a.renew, "renew"), (a.expire, "expire"), (a.describe, "describe")];
    let doing = args::one_of(&actions).ok_or(
        "Command must include exactly one action: --create, --renew, --expire or --describe",
    )?;
    // Which actions need it, and which may have it.
    let given = [
        (a.servers.command_config.is_some(), "command-config", "create renew expire describe", ""),
        (a.max_life_time_period.is_some(), "max-life-time-period", "create", ""),
        (a.hmac.is_some(), "hmac", "renew expire", ""),
        (a.renew_time_period.is_some(), "renew-time-period", "renew", ""),
        (a.expiry_time_period.is_some(), "expiry-time-period", "expire", ""),
        (!a.owner_principal.is_empty(), "owner-principal", "", "create describe"),
        (!a.renewer_principal.is_empty(), "renewer-principal", "", "create"),
    ];
    for (is_given, option, needed_by, taken_by) in given {
        let has = |actions: &str| actions.split(' ').any(|action| action == doing);
        if !is_given && has(needed_by) {
            return Err(format!("Missing required argument \"[{option}]\""));
        }
        if is_given && !has(needed_by) && !has(taken_by) {
            return Err(format!("Option \"[{doing}]\" can't be used with option \"[{option}]\""));
        }
    }
    Ok(())
}

/// What became of it, as JSON; as people read it in `out`.
fn carry_out(a: &Arguments, out: &mut String) -> Result<Value, AdminError> {
    check(a).map_err(AdminError::Usage)?;
    let mut admin = a.servers.admin(None)?;
    if a.create {
        return create(&mut admin, a, out);
    }
    if a.describe {
        return describe(&mut admin, a, out);
    }
    let given = a.hmac.as_deref().unwrap_or_default();
    let (doing, period) = match a.renew_time_period {
        Some(period) => ("renew", period),
        None => ("expire", a.expiry_time_period.unwrap_or_default()),
    };
    let _ = writeln!(
        out,
        "Calling {doing} token operation with hmac :{given} , {doing}-time-period :{period}"
    );
    let hmac = STANDARD.decode(given);
    let hmac = Bytes::from(hmac.map_err(|e| AdminError::usage(format!("--hmac: {e}")))?);
    let (code, expiry) = admin::run(async {
        if a.renew {
            let request = RenewDelegationTokenRequest { hmac, renew_period_ms: period };
            let response = admin.call(&request, |r| r.error_code).await?;
            return Ok((response.error_code, response.expiry_timestamp_ms));
        }
        let request = ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: period };
        let response = admin.call(&request, |r| r.error_code).await?;
        Ok((response.error_code, response.expiry_timestamp_ms))
    })?;
    AdminError::check(code, None)?;
    let _ = writeln!(out, "Completed {doing} operation. New expiry date : {}", date(expiry));
    Ok(json!({ "expiryTimestamp": expiry }))
}

fn create(admin: &mut Admin, a: &Arguments, out: &mut String) -> Result<Value, AdminError> {
    let (renewers, owners) = (principals(&a.renewer_principal)?, principals(&a.owner_principal)?);
    let max_lifetime_ms = a.max_life_time_period.unwrap_or(-1);
    let _ = writeln!(
        out,
        "Calling create token operation with renewers :{} , max-life-time-period \
         :{max_lifetime_ms}",
        list(&renewers)
    );
    let owner = owners.first();
    let renewers = renewers.iter().map(|p| CreatableRenewers {
        principal_type: p.kind.to_string(),
        principal_name: p.name.to_string(),
    });
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner.map(|p| p.kind.to_string()),
        owner_principal_name: owner.map(|p| p.name.to_string()),
        renewers: renewers.collect(),
        max_lifetime_ms,
    };
    let made = admin::run(admin.call(&request, |r| r.error_code))?;
    AdminError::check(made.error_code, None)?;
    let renewers = request.renewers.into_iter().map(|r| DescribedDelegationTokenRenewer {
        principal_type: r.principal_type,
        principal_name: r.principal_name,
    });
    let token = DescribedDelegationToken {
        principal_type: made.principal_type,
        principal_name: made.principal_name,
        token_requester_principal_type: made.token_requester_principal_type,
        token_requester_principal_name: made.token_requester_principal_name,
        issue_timestamp: made.issue_timestamp_ms,
        expiry_timestamp: made.expiry_timestamp_ms,
        max_timestamp: made.max_timestamp_ms,
        token_id: made.token_id,
        hmac: made.hmac,
        renewers: renewers.collect(),
    };
    let _ = writeln!(out, "Created delegation token with tokenId : {}", token.token_id);
    out.push_str(&text(std::slice::from_ref(&token)));
    Ok(object(&token))
}

fn describe(admin: &mut Admin, a: &Arguments, out: &mut String) -> Result<Value, AdminError> {
    let owners = principals(&a.owner_principal)?;
    let _ = match owners.is_empty() {
        true => writeln!(out, "Calling describe token operation for current user."),
        false => {
            writeln!(out, "Calling describe token operation for owners: {}", list(&owners))
        }
    };
    let owner = |p: &Principal| DescribeDelegationTokenOwner {
        principal_type: p.kind.to_string(),
        principal_name: p.name.to_string(),
    };
    // An empty list means nobody.
    let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
    let tokens = admin::run(find(admin, owners))?;
    let _ = write!(out, "Total number of tokens : {}", tokens.len());
    out.push_str(&text(&tokens));
    Ok(tokens.iter().map(object).collect())
}

fn principals(given: &[String]) -> Result<Vec<Principal>, AdminError> {
    let all: Result<_, NoPrincipal> = given.iter().map(|text| text.trim().parse()).collect();
    all.map_err(|e| AdminError::usage(e.to_string()))
}

/// `[User:a, User:b]`.
fn list(all: &[Principal]) -> String {
    let all: Vec<String> = all.iter().map(ToString::to_string).collect();
    format!("[{}]", all.join(", "))
}

/// The minute of `ms` milliseconds since the Unix epoch, in UTC.
fn date(ms: i64) -> String {
    let Civil { year, month, day, hour, minute, .. } = Civil::from_unix_ms(ms);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}")
}

fn requester(token: &DescribedDelegationToken) -> String {
    format!("{}:{}", token.token_requester_principal_type, token.token_requester_principal_name)
}

fn renewers(token: &DescribedDelegationToken) -> Vec<String> {
    let all = token.renewers.iter();
    all.map(|r| format!("{}:{}", r.principal_type, r.principal_name)).collect()
}

/// A table with an empty line before each row.
fn text(tokens: &[DescribedDelegationToken]) -> String {
    let row = |token: &DescribedDelegationToken| -> Vec<Cell> {
        vec![
            token.token_id.clone().into(),
            STANDARD.encode(&token.hmac).into(),
            owner(token).into(),
            requester(token).into(),
            format!("[{}]", renewers(token).join(", ")).into(),
            date(token.issue_timestamp).into(),
            date(token.expiry_timestamp).into(),
            date(token.max_timestamp).into(),
        ]
    };
    let columns = [
        ("TOKENID", 15),
        ("HMAC", 30),
        ("OWNER", 15),
        ("REQUESTER", 15),
        ("RENEWERS", 25),
        ("ISSUEDATE", 15),
        ("EXPIRYDATE", 15),
        ("MAXDATE", 15),
    ];
    let columns = columns.map(|(head, width)| (head, Width::Fixed(width))).into();
    let table = Table { columns, rows: tokens.iter().map(row).collect() };
    table.lines().iter().map(|line| format!("\n{line}\n")).collect()
}

fn object(token: &DescribedDelegationToken) -> Value {
    json!({
        "tokenId": token.token_id,
        "hmac": STANDARD.encode(&token.hmac),
        "owner": owner(token),
        "requester": requester(token),
        "renewers": renewers(token),
        "issueTimestamp": token.issue_timestamp,
        "expiryTimestamp": token.expiry_timestamp,
        "maxTimestamp": token.max_timestamp,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_action_has_its_options() {
        let good = [
            "--create --max-life-time-period -1 --renewer-principal User:a --renewer-principal User:b",
            "--create --max-life-time-period 5 --owner-principal User:a",
            "--renew --hmac abcd --renew-time-period -1",
            "--expire --hmac abcd --expiry-time-period -1",
            "--describe --owner-principal",
        ];
        let bad = [
            ("--create", "Missing required argument \"[max-life-time-period]\""),
            ("--create --describe", "exactly one action"),
            ("--renew --hmac a", "\"[renew-time-period]\""),
            ("--describe --hmac a", "Option \"[describe]\" can't be used with option \"[hmac]\""),
            ("--expire --hmac a --expiry-time-period 1 --owner-principal User:a", "can't be used"),
        ];
        args::judge(check, "--command-config x", &good, &bad);
    }

    #[test]
    fn tokens_are_shown_as_by_kafkas_tool() {
        let token = DescribedDelegationToken {
            principal_type: "User".to_owned(),
            principal_name: "a".to_owned(),
            token_requester_principal_type: "User".to_owned(),
            token_requester_principal_name: "b".to_owned(),
            token_id: "id".to_owned(),
            hmac: Bytes::from_static(&[0, 16, 131]),
            ..Default::default()
        };
        let row = "id              ABCD                           User:a          User:b          \
                   []                        1970-01-01T00:00 1970-01-01T00:00 1970-01-01T00:00";
        assert_eq!(text(&[token]).lines().nth(3), Some(row));
        assert_eq!(text(&[]).lines().count(), 2);
    }
}
