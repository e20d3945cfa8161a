"""OAUTHBEARER set-ups: key sets, claims, ways to reach the provider, and Strimzi's handler."""

from dataclasses import replace
from functools import partial
from pathlib import Path

from clients.logins.authority import AUDIENCE, ISSUER
from clients.logins.stage import MODULES, SECURITY
from harness import packages
from harness.node import free_ports

from .lab import Lab, setup
from .model import ALICE, REJECTED, Client, Settings, Setup, Target
from .pki import PASSWORD
from .provider import Json, SigningKey
from .wire import await_admission, bearer

JAAS = "oauthbearer.sasl.jaas.config"
HANDLER = "oauthbearer.sasl.server.callback.handler.class"
PREFIX = "oauthbearer.sasl.oauthbearer"


def jaas(options: Settings) -> str:
    return " ".join([MODULES["OAUTHBEARER"], "required", *(f'{k}="{v}"' for k, v in options.items())]) + ";"


def holder(name: str, key: SigningKey, expected: str = REJECTED, header: Json | None = None,
           **claims: object) -> Client:
    return Client(name, bearer(lambda: key.token(header, **claims)), expected)


def validator(lab: Lab, keys: list[Json], clients: list[Client], base: str | None = None) -> Setup:
    settings = {"sasl.enabled.mechanisms": "OAUTHBEARER", JAAS: jaas({}),
                HANDLER: f"{SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler",
                f"{PREFIX}.jwks.endpoint.url": lab.provider.publish({"keys": keys}, base),
                f"{PREFIX}.expected.issuer": ISSUER, f"{PREFIX}.expected.audience": AUDIENCE}
    return Setup("SASL_PLAINTEXT", settings, clients)


def standard(lab: Lab, *more: Client, base: str | None = None, keys: list[Json] | None = None) -> Setup:
    clients = [holder("valid", lab.provider.key, ALICE), holder("another key", lab.provider.unpublished), *more]
    return validator(lab, keys or [lab.provider.key.jwk()], clients, base)


def client_credentials(lab: Lab, user: str) -> Settings:
    response = {"access_token": lab.provider.key.token(sub=user), "token_type": "Bearer", "expires_in": 7200}
    return {"sasl.oauthbearer.token.endpoint.url": lab.provider.publish(response),
            "sasl.login.callback.handler.class": f"{SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler",
            "sasl.jaas.config": jaas({"clientId": user, "clientSecret": "secret"})}


@setup("oauth-client-credentials")
def token_endpoint(lab: Lab) -> Setup:
    settings = client_credentials(lab, "alice")
    settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
    return standard(lab, Client("Java", lab.java(settings), ALICE), Client("our tools", lab.tool(settings), ALICE))


def algorithm(name: str, lab: Lab) -> Setup:
    key, other = SigningKey(lab.pki, name), SigningKey(lab.pki, name)
    return validator(lab, [key.jwk()], [holder("valid", key, ALICE), holder("another key", other)])


for _name in ["ES256", "ES384", "ES512", "PS256", "RS512"]:
    setup(f"oauth-{_name.lower()}")(partial(algorithm, _name))


@setup("oauth-modulus-with-leading-zero")
def leading_zero(lab: Lab) -> Setup:
    return standard(lab, keys=[lab.provider.key.jwk(b"\0")])


@setup("oauth-token-without-kid")
def token_without_kid(lab: Lab) -> Setup:
    return standard(lab, holder("no kid", lab.provider.key, ALICE, {"kid": None}),
                    holder("no kid, another key", lab.provider.unpublished, header={"kid": None}),
                    holder("unknown kid", lab.provider.key, header={"kid": "other"}))


@setup("oauth-key-without-kid")
def key_without_kid(lab: Lab) -> Setup:
    key = lab.provider.key
    return validator(lab, [key.jwk(kid=None)], [holder("no kid", key, ALICE, {"kid": None}), holder("a kid", key)])


@setup("oauth-two-key-types-under-one-kid")
def shared_kid(lab: Lab) -> Setup:
    second = SigningKey(lab.pki, "ES256")
    return standard(lab, holder("EC", second, ALICE), keys=[second.jwk(), lab.provider.key.jwk()])


@setup("oauth-several-candidate-keys")
def candidates(lab: Lab) -> Setup:
    first, second = lab.provider.key, lab.provider.unpublished
    return validator(lab, [first.jwk(x5t="AAAA"), second.jwk(kid="two", x5t="BBBB")], [
        holder("no kid, first key", first, ALICE, {"kid": None}),
        holder("no kid, second key", second, header={"kid": None}),
        holder("x5t of the second key", second, ALICE, {"kid": None, "x5t": "BBBB"}),
        holder("x5t of another key", first, header={"x5t": "BBBB"}), holder("numeric kid", first, header={"kid": 1})])


@setup("oauth-scopes-and-subject")
def scopes_and_subject(lab: Lab) -> Setup:
    key = lab.provider.key
    return standard(
        lab, holder("scopes in a string", key, ALICE, scope="read read"), holder("empty scope", key, scope=""),
        holder("repeated scope", key, scope=["read", "read"]), holder("no scopes", key, ALICE, scope=[]),
        holder("spaces around the subject", key, ALICE, sub=" alice "),
        holder("no-break space", key, f"{ALICE}\u00a0", sub="alice\u00a0"),
        holder("exp before nbf", key, nbf=25, exp=20), holder("nested", key, header={"cty": "JWT"}))


@setup("oauth-unusable-keys")
def unusable_keys(lab: Lab) -> Setup:
    weak, other = SigningKey(lab.pki, kid="weak", bits=1024), lab.provider.unpublished
    keys = [weak.jwk(), other.jwk(kid="use", use="enc"), other.jwk(kid="ops", use=None, key_ops=["encrypt"])]
    return standard(lab, holder("RSA 1024", weak), holder("use=enc", other, header={"kid": "use"}),
                    holder("key_ops=encrypt", other, header={"kid": "ops"}), keys=[*keys, lab.provider.key.jwk()])


@setup("oauth-times")
def times(lab: Lab) -> Setup:
    key = lab.provider.key
    return standard(
        lab, holder("iat 10 s ahead", key, ALICE, iat=10), holder("iat 120 s ahead", key, ALICE, iat=120),
        holder("nbf 10 s ahead", key, ALICE, nbf=10), holder("nbf 600 s ahead", key, nbf=600),
        holder("malformed nbf", key, nbf="soon"), holder("expired", key, iat=-600, exp=-120),
        holder("exp before iat", key, iat=600, exp=300), holder("no exp", key, exp=None),
        holder("no iat", key, iat=None))


@setup("oauth-claims-and-header")
def claims_and_header(lab: Lab) -> Setup:
    key = lab.provider.key
    return standard(
        lab, holder("several audiences", key, ALICE, aud=["account", AUDIENCE]),
        holder("wrong audience", key, aud="account"), holder("no audience", key, aud=None),
        holder("wrong issuer", key, iss=f"{ISSUER}/"), holder("no subject", key, sub=None),
        holder("unknown crit", key, header={"crit": ["x"], "x": 1}), holder("alg none", key, header={"alg": "none"}))


@setup("oauth-jwks-redirect")
def redirect(lab: Lab) -> Setup:
    return standard(lab, base=f"{lab.provider.http}/moved")


@setup("oauth-jwks-user-agent")
def user_agent(lab: Lab) -> Setup:
    return standard(lab, base=f"{lab.provider.http}/guarded")


@setup("oauth-jwks-https-truststore")
def https_truststore(lab: Lab) -> Setup:
    row = standard(lab, base=lab.provider.https)
    # With any option, Kafka's default login handler wants a subject for its own unsecured token.
    row.listener[JAAS] = jaas(lab.pki.pem_truststore(lab.pki.ca) | {"unsecuredLoginStringClaim_sub": "unused"})
    return row


@setup("oauth-jwks-https-system-roots", dedicated=True)
def system_roots(lab: Lab) -> Setup:
    java = {"javax.net.ssl.trustStore": str(lab.pki.keytool_truststore("JKS")),
            "javax.net.ssl.trustStorePassword": PASSWORD}
    return replace(standard(lab, base=lab.provider.https), java_properties=java,
                   environment={"SSL_CERT_FILE": str(lab.pki.ca.certificate)})


@setup("oauth-jwks-https-cert-file", dedicated=True)
def cert_file(lab: Lab) -> Setup:
    """Only the JVM reads JAVA_TOOL_OPTIONS, so Vltava depends on SSL_CERT_FILE."""
    java = f"-Djavax.net.ssl.trustStore={lab.pki.keytool_truststore('JKS')}"
    return replace(standard(lab, base=lab.provider.https),
                   environment={"JAVA_TOOL_OPTIONS": java, "SSL_CERT_FILE": str(lab.pki.ca.certificate)})


@setup("oauth-jwks-https-java-truststore", dedicated=True)
def java_truststore(lab: Lab) -> Setup:
    java = {"javax.net.ssl.trustStore": str(lab.pki.keytool_truststore("PKCS12")),
            "javax.net.ssl.trustStorePassword": PASSWORD}
    return replace(standard(lab, base=lab.provider.https), java_properties=java)


@setup("oauth-jwks-proxy", dedicated=True)
def proxy(lab: Lab) -> Setup:
    """The URL names a reserved port on which nothing listens, so only the proxy can serve it."""
    java = {"http.proxyHost": "127.0.0.1", "http.proxyPort": str(lab.provider.port), "http.nonProxyHosts": ""}
    return replace(standard(lab, base=f"http://127.0.0.1:{free_ports(1)[0]}"), java_properties=java,
                   environment={"http_proxy": lab.provider.http})


def rotation(lab: Lab, on_controller: bool = False) -> Setup:
    keys = [lab.provider.key.jwk()]

    def rotate(target: Target) -> str:
        new = SigningKey(lab.pki, "ES256", f"rotated-{len(keys)}")
        keys.append(new.jwk())
        port = target.controller_port if on_controller else target.port
        return await_admission(bearer(new.token), replace(target, port=port))
    return standard(lab, Client("a key published after the start", rotate, ALICE), keys=keys)


setup("oauth-key-rotation")(rotation)


@setup("nodes-oauth-and-controller-key-rotation", dedicated=True)
def between_nodes(lab: Lab) -> Setup:
    row = rotation(lab, on_controller=True)
    row.listener |= {f"oauthbearer.{key}": value for key, value in client_credentials(lab, "node").items()}
    return replace(row, node_principal="User:node")


def strimzi(lab: Lab, options: Settings, clients: list[Client]) -> Setup:
    pom = Path(__file__).with_name("strimzi.xml")
    jars, ready = packages.place("strimzi", pom)
    if not ready:
        packages.fetch("mvn", "mvn", "-q", "-f", pom, f"-DoutputDirectory={jars}",
                       "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies")
        packages.complete(jars)
    common = {"oauth.jwks.endpoint.uri": lab.provider.publish({"keys": [lab.provider.key.jwk()]}),
              "oauth.valid.issuer.uri": ISSUER, "unsecuredLoginStringClaim_sub": "unused"}
    settings = {"sasl.enabled.mechanisms": "OAUTHBEARER", JAAS: jaas(common | options),
                HANDLER: "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler"}
    return Setup("SASL_PLAINTEXT", settings, clients, jars=sorted(jars.glob("*.jar")))


@setup("oauth-strimzi-keycloak")
def strimzi_keycloak(lab: Lab) -> Setup:
    user = partial(holder, key=lab.provider.key, typ="Bearer", sub="f81d4fae", preferred_username="alice")
    return strimzi(lab, {"oauth.username.claim": "preferred_username"}, [
        user("access token", expected=ALICE), user("any audience", expected=ALICE, aud="account"),
        user("ID token", typ="ID"), user("no typ", typ=None), user("wrong issuer", iss=f"{ISSUER}/other"),
        user("expired 5 s ago", iat=-60, exp=-5), user("no user name", preferred_username=None),
        user("no kid", header={"kid": None}), user("another key", key=lab.provider.unpublished)])


@setup("oauth-strimzi-audience-and-fallback")
def strimzi_audience(lab: Lab) -> Setup:
    key = lab.provider.key
    options = {"oauth.check.audience": "true", "oauth.client.id": AUDIENCE, "oauth.check.access.token.type": "false",
               "oauth.username.claim": "username", "oauth.fallback.username.claim": "client_id",
               "oauth.fallback.username.prefix": "client-"}
    return strimzi(lab, options, [holder("user", key, ALICE, username="alice"),
                                  holder("service", key, "User:client-billing", client_id="billing"),
                                  holder("wrong audience", key, username="alice", aud="account")])


@setup("oauth-strimzi-nested-claim-and-truststore")
def strimzi_nested_claim(lab: Lab) -> Setup:
    key, other = lab.provider.key, lab.provider.unpublished
    keys = [key.jwk(), other.jwk(kid="no-use", use=None)]
    options = {"oauth.jwks.endpoint.uri": lab.provider.publish({"keys": keys}, lab.provider.https),
               "oauth.username.claim": "['user'].['name']", "oauth.username.prefix": "sso-"}
    options |= {f"oauth.{name}": value for name, value in lab.pki.pem_truststore(lab.pki.ca).items()}
    user = partial(holder, key=key, token_type="Bearer", user={"name": "alice"})
    return strimzi(lab, options, [
        user("nested claim", expected="User:sso-alice"), user("no iat", expected="User:sso-alice", iat=None),
        user("no such claim", user={}), user("key without use", key=other, header={"kid": "no-use"}),
        replace(user("nbf 600 s ahead", expected="User:sso-alice", nbf=600), vltava=REJECTED)])


@setup("oauth-strimzi-custom-claim-check")
def strimzi_claim_check(lab: Lab) -> Setup:
    user = partial(holder, key=lab.provider.key, typ="Bearer")
    row = strimzi(lab, {"oauth.custom.claim.check": "@.team == 'data'"},
                  [user("matches", expected=ALICE, team="data"), user("does not match", team="web")])
    return replace(row, start_error=("oauth.custom.claim.check", "vltava.security.waived.settings"))


@setup("nodes-oauth-strimzi-from-the-environment", dedicated=True)
def strimzi_between_nodes(lab: Lab) -> Setup:
    key, login = lab.provider.key, "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"

    def credentials(user: str) -> Settings:
        response = {"access_token": key.token(sub=user, typ="Bearer"), "token_type": "Bearer", "expires_in": 7200}
        return {"oauth.token.endpoint.uri": lab.provider.publish(response), "oauth.client.secret": "secret"}

    tool = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
            "sasl.login.callback.handler.class": login}
    by_secret = jaas(credentials("alice") | {"oauth.client.id": "alice"})
    by_token = jaas({"oauth.access.token": key.token(typ="Bearer")})
    row = strimzi(lab, credentials("node"), [
        Client("our tools, a secret", lab.tool(tool | {"sasl.jaas.config": by_secret}), ALICE),
        Client("our tools, a token", lab.tool(tool | {"sasl.jaas.config": by_token}), ALICE),
        holder("wrong audience", key, typ="Bearer", aud="account")])
    row.listener["oauthbearer.sasl.login.callback.handler.class"] = login
    return replace(row, node_principal="User:node",
                   environment={"OAUTH_CLIENT_ID": AUDIENCE, "OAUTH_CHECK_AUDIENCE": "true"})
