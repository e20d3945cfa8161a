//! Key sets and claims as providers issue them, under Kafka's rules and under Strimzi's.

use openssl::{
    bn::{BigNum, BigNumContext},
    ec::{EcGroup, EcKey},
    ecdsa::EcdsaSig,
    hash::{MessageDigest, hash},
    nid::Nid,
    pkey::{PKey, Private},
    rsa::Rsa,
    sign::Signer,
};
use serde_json::json;

use super::{
    tests::{NOW, opts},
    *,
};
use crate::config::{ServerConfig, Sources};

const SECONDS: i64 = NOW / 1000;

struct SigningKey {
    algorithm: &'static str,
    private: PKey<Private>,
    jwk: Value,
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// `base` with the fields of `changes`, where null removes one.
fn merge(mut base: Value, changes: &Value) -> Value {
    let fields = base.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    base
}

impl SigningKey {
    /// Publishes the modulus with a leading zero.
    fn rsa(bits: u32) -> Self {
        let key = Rsa::generate(bits).unwrap();
        let n = encode([vec![0], key.n().to_vec()].concat());
        let jwk = json!({"kty": "RSA", "kid": "k", "use": "sig", "n": n, "e": "AQAB"});
        Self { algorithm: "RS256", private: PKey::from_rsa(key).unwrap(), jwk }
    }

    fn p521() -> Self {
        let group = EcGroup::from_curve_name(Nid::SECP521R1).unwrap();
        let key = EcKey::generate(&group).unwrap();
        let [mut x, mut y] = [(); 2].map(|()| BigNum::new().unwrap());
        let context = &mut BigNumContext::new().unwrap();
        key.public_key().affine_coordinates(&group, &mut x, &mut y, context).unwrap();
        let [x, y] = [x, y].map(|number| encode(number.to_vec()));
        let jwk = json!({"kty": "EC", "crv": "P-521", "kid": "k", "use": "sig", "x": x, "y": y});
        Self { algorithm: "ES512", private: PKey::from_ec_key(key).unwrap(), jwk }
    }

    fn jwk(&self, changes: &Value) -> Value {
        merge(self.jwk.clone(), changes)
    }

    fn token(&self, header: &Value, claims: &Value) -> String {
        let valid = json!({
            "sub": "alice", "iss": "us", "aud": "kafka", "typ": "Bearer",
            "iat": SECONDS, "exp": SECONDS + 600,
        });
        let header = merge(json!({"alg": self.algorithm, "kid": "k"}), header);
        let text = [header, merge(valid, claims)].map(|part| encode(part.to_string())).join(".");
        let signature = if let Ok(key) = self.private.ec_key() {
            let digest = hash(MessageDigest::sha512(), text.as_bytes()).unwrap();
            let signature = EcdsaSig::sign(&digest, &key).unwrap();
            [signature.r(), signature.s()].map(|half| half.to_vec_padded(66).unwrap()).concat()
        } else {
            let mut signer = Signer::new(MessageDigest::sha256(), &self.private).unwrap();
            signer.sign_oneshot_to_vec(text.as_bytes()).unwrap()
        };
        format!("{text}.{}", encode(signature))
    }
}

fn key_set(keys: &[Value]) -> KeySet {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes()).unwrap()
}

fn user(token: &str, opts: &TokenConfig, keys: &KeySet) -> Option<String> {
    check(token, opts, keys, NOW).ok().map(|(user, _)| user)
}

fn strimzi(options: &str) -> TokenConfig {
    let text = format!(
        "process.roles=broker\nnode.id=1\ncontroller.quorum.voters=2@localhost:9093\n\
         controller.listener.names=C\nlisteners=PLAINTEXT://:9092,A://:9094\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:PLAINTEXT,A:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\n\
         listener.name.a.oauthbearer.sasl.server.callback.handler.class=\
         io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler\n\
         listener.name.a.oauthbearer.sasl.jaas.config=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
         oauth.jwks.endpoint.uri=\"http://localhost/\" oauth.valid.issuer.uri=us {options};"
    );
    let (config, _) = ServerConfig::load(&Sources { text: &text, ..Sources::default() }).unwrap();
    config.listener("A").unwrap().sasl.as_ref().unwrap().tokens.clone().unwrap()
}

#[test]
fn a_key_must_match_its_certificate() {
    let (own, other) = (SigningKey::rsa(2048), SigningKey::rsa(2048));
    for (certified, want) in [(&own, Some("alice")), (&other, None)] {
        let mut certificate = openssl::x509::X509::builder().unwrap();
        let now = openssl::asn1::Asn1Time::from_unix(SECONDS).unwrap();
        certificate.set_not_before(&now).unwrap();
        certificate.set_not_after(&now).unwrap();
        certificate.set_pubkey(&certified.private).unwrap();
        certificate.sign(&certified.private, MessageDigest::sha256()).unwrap();
        let x5c = openssl::base64::encode_block(&certificate.build().to_der().unwrap());
        let spare = other.jwk(&json!({"kid": "other"}));
        let keys = key_set(&[own.jwk(&json!({"x5c": [x5c]})), spare]);
        let token = own.token(&json!({}), &json!({}));
        assert_eq!(user(&token, &strimzi(""), &keys).as_deref(), want);
    }
}

#[test]
fn the_key_is_chosen_as_kafka_chooses_it() {
    let (rsa, ec, other) = (SigningKey::rsa(2048), SigningKey::p521(), SigningKey::p521());
    let (same, no_id) = (json!({}), json!({"kid": null}));
    let both = vec![rsa.jwk(&same), ec.jwk(&same)];
    for (case, keys, signer, header, is_accepted) in [
        ("leading zero", vec![rsa.jwk(&same)], &rsa, &same, true),
        ("ES512", vec![ec.jwk(&same)], &ec, &same, true),
        ("another key", vec![ec.jwk(&same)], &other, &same, false),
        ("shared kid, RSA", both.clone(), &rsa, &same, true),
        ("shared kid, EC", both, &ec, &same, true),
        ("token without kid", vec![ec.jwk(&same)], &ec, &no_id, true),
        ("key without kid", vec![ec.jwk(&no_id)], &ec, &same, false),
        ("numeric kid", vec![ec.jwk(&same)], &ec, &json!({"kid": 1}), false),
        ("second candidate", vec![other.jwk(&same), ec.jwk(&same)], &ec, &no_id, false),
        ("by alg", vec![other.jwk(&json!({"alg": "x"})), ec.jwk(&same)], &ec, &same, true),
        ("use", vec![ec.jwk(&json!({"use": "enc"}))], &ec, &same, false),
        ("key_ops", vec![ec.jwk(&json!({"key_ops": ["encrypt"]}))], &ec, &same, false),
        ("x5t", vec![ec.jwk(&json!({"x5t": "a"}))], &ec, &json!({"x5t": "b"}), false),
        ("nested", vec![ec.jwk(&same)], &ec, &json!({"cty": "JWT"}), false),
        ("all revoked", Vec::new(), &ec, &same, false),
    ] {
        let user = user(&signer.token(header, &same), &opts(), &key_set(&keys));
        assert_eq!(user.is_some(), is_accepted, "{case}");
    }
    let weak = SigningKey::rsa(1024);
    let error = check(&weak.token(&same, &same), &opts(), &key_set(&[weak.jwk(&same)]), NOW);
    assert!(error.unwrap_err().to_string().contains("2048 bits"));
}

#[test]
fn the_console_accepts_a_short_rsa_key() {
    let (own, other) = (SigningKey::rsa(1024), SigningKey::rsa(1024));
    let same = json!({});
    let keys = key_set(&[own.jwk(&same)]);
    let is_accepted = |token: String| verify_signature(&token, &keys, NOW).is_ok();

    assert!(is_accepted(own.token(&same, &same)));
    assert!(!is_accepted(other.token(&same, &same)));
    assert!(!is_accepted(own.token(&json!({"alg": "PS256"}), &same)));
}

#[test]
fn claims_are_validated_as_kafka_validates_them() {
    let key = SigningKey::p521();
    let keys = key_set(&[key.jwk(&json!({}))]);
    for (claims, expected) in [
        (json!({"iat": SECONDS + 120}), Some("alice")),
        (json!({"nbf": SECONDS + 10}), Some("alice")),
        (json!({"nbf": SECONDS + 20, "exp": SECONDS + 10}), None),
        (json!({"scope": "a a"}), Some("alice")),
        (json!({"scope": ""}), None),
        (json!({"scope": ["a", " a"]}), None),
        (json!({"sub": " alice\u{a0}"}), Some("alice\u{a0}")),
    ] {
        let user = user(&key.token(&json!({}), &claims), &opts(), &keys);
        assert_eq!(user.as_deref(), expected, "{claims}");
    }
}

#[test]
fn strimzis_claim_options_apply() {
    const AUDIENCE: &str = "oauth.check.audience=true oauth.client.id=kafka";
    const NAMES: &str = "oauth.username.claim=\"['user.info'].['id']\" oauth.username.prefix=u- \
                         oauth.fallback.username.claim=a.b oauth.fallback.username.prefix=c-";
    let key = SigningKey::p521();
    let keys = key_set(&[key.jwk(&json!({}))]);
    for (options, claims, expected) in [
        ("", json!({"aud": "other", "iat": null, "scope": ""}), Some("alice")),
        ("", json!({"typ": "ID"}), None),
        ("", json!({"typ": null}), None),
        ("", json!({"typ": null, "token_type": "Bearer"}), Some("alice")),
        ("oauth.check.access.token.type=no", json!({"typ": null}), Some("alice")),
        ("", json!({"exp": SECONDS - 1}), None),
        ("", json!({"nbf": SECONDS + 10}), Some("alice")),
        ("oauth.check.issuer=false", json!({"iss": "them"}), None),
        (AUDIENCE, json!({"aud": "account kafka"}), Some("alice")),
        (AUDIENCE, json!({"aud": ["account kafka"]}), None),
        (NAMES, json!({"user.info": {"id": 7}, "a.b": "x"}), Some("u-7")),
        (NAMES, json!({"user.info": {"id": ""}, "a.b": "x"}), Some("c-x")),
        (NAMES, json!({"user.info": {"id": null}, "a.b": "x"}), None),
        (NAMES, json!({"a": {"b": "x"}}), None),
    ] {
        let user = user(&key.token(&json!({}), &claims), &strimzi(options), &keys);
        assert_eq!(user.as_deref(), expected, "{options} {claims}");
    }
}

#[test]
fn strimzi_needs_a_fresh_signing_key_with_the_tokens_id() {
    let (key, same) = (SigningKey::p521(), json!({}));
    let (token, keys) = (key.token(&same, &same), key_set(&[key.jwk(&same)]));
    let opts = strimzi("");
    assert!(user(&key.token(&json!({"kid": null}), &same), &opts, &keys).is_none());
    assert!(user(&token, &opts, &keys.clone().loaded_at(NOW - 359_000)).is_some());
    assert!(user(&token, &opts, &keys.loaded_at(NOW - 360_000)).is_none());
    let keys = key_set(&[key.jwk(&json!({"use": null}))]);
    assert!(user(&token, &opts, &keys).is_none());
    assert!(user(&token, &strimzi("oauth.jwks.ignore.key.use=true"), &keys).is_some());
}
