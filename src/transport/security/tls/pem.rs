//! PEM as people save it: whatever ends the lines, with text around the blocks, indented, or all in one
//! line of a configuration.

use base64::{
    Engine as _,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};

use crate::config::load::text;

/// Padding that was lost on the way takes nothing away.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// One block.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Block<'a> {
    /// What it says it is.
    pub(super) label: &'a str,
    /// Its bytes.
    pub(super) der: Vec<u8>,
}

/// The blocks of `text` that are certificates or private keys, in their order.
///
/// # Errors
/// What is wrong with one of them.
pub(super) fn blocks(text: &str) -> Result<Vec<Block<'_>>, String> {
    blocks_of(text, |label| label.ends_with("CERTIFICATE") || label.ends_with("PRIVATE KEY"))
}

/// The blocks of `text` whose label `is_wanted`, in their order.
pub(super) fn blocks_of(text: &str, is_wanted: fn(&str) -> bool) -> Result<Vec<Block<'_>>, String> {
    // A block that was appended in another encoding would pass as text around the others.
    if text.contains('\0') {
        return Err(text::HAS_NUL.to_owned());
    } else if text.contains(text::SWAPPED_MARK) || text::has_appended_ascii(text, DASHES) {
        return Err(text::MIXED.to_owned());
    }

    let (mut out, mut rest) = (Vec::new(), text);
    while let Some((_, block)) = rest.split_once(BEGIN) {
        let (label, block) = block.split_once(DASHES).unwrap_or((block, ""));
        let label = label.trim();
        let (body, after) = block
            .split_once(END)
            .filter(|(body, _)| !body.contains(BEGIN))
            // The label is not quoted: without its dashes, it is whatever secret follows.
            .ok_or("a PEM block has no END line")?;
        rest = after;
        if is_wanted(label) {
            out.push(Block { label, der: decode(label, body)? });
        }
    }
    Ok(out)
}

fn decode(label: &str, body: &str) -> Result<Vec<u8>, String> {
    if body.contains("ENCRYPTED") {
        return Err(format!(
            "the {label} uses legacy OpenSSL encryption; convert it with openssl pkcs8 -topk8 -in \
             OLD -out NEW"
        ));
    }
    // In one line of a configuration the ends of lines may stand as \n.
    let body = body.replace("\\n", "").replace("\\r", "");
    let signs: Vec<u8> = body.bytes().filter(|b| !b.is_ascii_whitespace()).collect();
    let broken = |why: String| format!("the {label} is corrupt: {why}");
    let der = BASE64.decode(signs).map_err(|e| broken(e.to_string()))?;
    if der.is_empty() { Err(broken("the block is empty".to_owned())) } else { Ok(der) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_was_appended_in_another_encoding_is_not_skipped() {
        let plain = "-----BEGIN CERTIFICATE-----\nAAEC\n-----END CERTIFICATE-----\n";
        let appended: String = plain.chars().flat_map(|c| [c, '\0']).collect();
        assert!(blocks(&format!("{plain}{appended}")).unwrap_err().contains("NUL bytes"));

        let file = [b"\xff\xfe", appended.as_bytes(), plain.as_bytes()].concat();
        assert_eq!(blocks(&text::decode(file)).unwrap_err(), text::MIXED);

        let file = [b"\xff\xfe", appended.as_bytes(), b"\xfe\xff\0", appended.as_bytes()].concat();
        assert_eq!(blocks(&text::decode(file)).unwrap_err(), text::MIXED);
    }

    #[test]
    fn blocks_are_found_however_they_were_saved() {
        let plain = "-----BEGIN CERTIFICATE-----\nAAEC\nAwQ=\n-----END CERTIFICATE-----\n";
        let want = [Block { label: "CERTIFICATE", der: vec![0, 1, 2, 3, 4] }];
        for text in [
            plain.to_owned(),
            plain.replace('\n', "\r\n"),
            plain.replace('\n', "\r"),
            plain.replace('\n', " "),
            plain.replace('\n', "\\n"),
            plain.replace('\n', "\n  \n\t"),
            plain.replace("AwQ=", "AwQ"),
            format!("subject=CN = a\n{plain}\nthat was it"),
            format!("-----BEGIN EC PARAMETERS-----\n!\n-----END EC PARAMETERS-----\n{plain}"),
        ] {
            assert_eq!(blocks(&text).unwrap(), want, "{text}");
        }
        assert_eq!(blocks("").unwrap(), []);
        let twice = plain.repeat(2);
        assert_eq!(blocks(&twice).unwrap().len(), 2);
    }

    #[test]
    fn what_is_damaged_is_told() {
        for (text, why) in [
            ("-----BEGIN CERTIFICATE-----\nAAEC", "has no END line"),
            (
                "-----BEGIN CERTIFICATE-----\nA\n-----BEGIN X-----\n-----END X-----",
                "has no END line",
            ),
            ("-----BEGIN CERTIFICATE-----\nA&\n-----END CERTIFICATE-----", "is corrupt"),
            ("-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----", "the block is empty"),
            (
                "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,0\n\n\
                 AAEC\n-----END RSA PRIVATE KEY-----",
                "openssl pkcs8 -topk8",
            ),
        ] {
            let error = blocks(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
