"""Single sign-on against a stand-in provider: grants, scopes, the client secret, renewal, logout, and the tokens of services."""

from functools import partial
from urllib.error import HTTPError
from urllib.parse import parse_qs, urlsplit
from urllib.request import ProxyHandler, build_opener

import pytest
from harness.provider import stand_in
from harness.rest import RestError, wait_for
from support import servers
from support.login import User, create_table, read_with_every_protocol

WHOAMI = "/v1/auth/whoami"
ANN = "ann@example.com"
browse = build_opener(ProxyHandler({})).open


@pytest.fixture(scope="module")
def shared(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("sso")
    with stand_in(folder) as provider:
        options = (*provider.options, "--oidc-audiences=api", "--oidc-groups-claim=example.org.teams")
        with servers.up(binary, folder, *options, auth=True) as server:
            server.rest_as(provider.sign()).get(WHOAMI)
            yield provider, server


@pytest.fixture
def provider(shared):
    shared[0].reset()
    return shared[0]


@pytest.fixture
def server(shared):
    return shared[1]


@pytest.fixture
def user(provider, server, tmp_path):
    return User(server, tmp_path)


def test_a_login_gives_up_only_the_scopes_that_the_provider_refuses(provider, user):
    assert "confirm the code A-B" in user.log_in(browse)
    assert provider.scopes == ["openid", "email", "groups", "offline_access"]
    provider.foreign_scopes = {"groups"}
    user.log_in(browse)
    assert provider.scopes == ["openid", "email", "offline_access"]
    provider.foreign_scopes, provider.allows_offline = set(), False
    user.log_in(browse)
    assert provider.scopes == ["openid", "email", "groups"]


def test_without_a_device_grant_the_browser_returns_to_loopback(provider, user):
    def browse_after_a_stray_request(link):
        with pytest.raises(HTTPError, match="400"):
            browse(parse_qs(urlsplit(link).query)["redirect_uri"][0] + "?state=other&code=x")
        browse(link)

    assert "on this machine" in user.log_in(browse_after_a_stray_request, "--browser")
    provider.allows_device = False
    assert "on this machine" in user.log_in(browse)
    del provider.discovery["device_authorization_endpoint"]
    provider.foreign_scopes = {"groups"}
    assert f"as {ANN}" in user.log_in(browse)


def test_a_failed_renewal_keeps_the_login(provider, user):
    user.log_in(browse)
    first = user.saved["token"]
    for provider.is_down, provider.refreshes_id_token in [(True, True), (False, False)]:
        user.change_renewal(due_at=0)
        done = user.run("auth", "whoami")
        assert ANN in done.stdout and "cannot renew" in done.stderr and user.saved["token"] == first
        assert user.saved["renewal"]["due_at"] > 0
    # The answer without an ID token has rotated the refresh token.
    provider.refreshes_id_token = True
    user.change_renewal(due_at=0)
    assert user.run("auth", "whoami").stderr == "" and user.saved["token"] != first


def test_logout_revokes_the_refresh_token_or_warns(provider, user):
    # Logins of release 0.2.0 lack this endpoint.
    for members in [{}, {"revocation_endpoint": None}]:
        user.log_in(browse)
        user.change_renewal(**members)
        done = user.run("logout")
        assert (done.returncode, done.stderr, provider.refresh_tokens) == (0, "", set())
    user.log_in(browse)
    provider.is_down = True
    assert "not revoked" in user.run("logout").stderr
    assert "no token" in user.run("auth", "whoami").stderr


def test_a_refused_login_revokes_its_refresh_token(provider, user, monkeypatch):
    monkeypatch.setattr(provider, "sign", partial(provider.sign, xms_edov=False))
    done = user.run("login")
    assert done.returncode == 1 and "not revoked" not in done.stderr
    assert "offline_access" in provider.scopes and not provider.refresh_tokens and not user.file.exists()


def test_a_piped_token_needs_no_provider_and_ends_the_login_that_it_replaces(provider, server, user):
    user.log_in(browse)
    assert "as admin" in user.run("login", stdin=f"{server.admin_token}\n").stdout and not provider.refresh_tokens
    provider.is_down = True
    assert "as admin" in user.run("login", stdin=server.admin_token).stdout
    failed = user.run("login")
    assert failed.returncode == 1 and "--with-token" in failed.stderr


def test_the_client_secret_stays_on_the_server(binary, tmp_path):
    (tmp_path / "secret").write_text("first\n")
    with stand_in(tmp_path) as provider:
        options = (*provider.options, f"--oidc-client-secret-file={tmp_path}/secret", "--oidc-scopes=email,api")
        with servers.up(binary, tmp_path, *options, auth=True) as server:
            user, provider.secret = User(server, tmp_path), "first"
            user.log_in(browse)
            assert provider.scopes == ["openid", "email", "api"]

            (tmp_path / "secret").write_text("second-secret")
            provider.secret, provider.takes_only_basic = "second-secret", True
            provider.refresh_tokens.clear()
            user.log_in(browse, "--browser")
            user.change_renewal(due_at=0)
            assert user.run("auth", "whoami").stderr == ""
            with pytest.raises(HTTPError) as refusal:
                browse(server.url + WHOAMI)
            assert provider.secret not in f"{refusal.value.headers}{user.saved}{server.process.output()}"
            with pytest.raises(RestError, match="400.*not relayed"):
                server.rest_as(None).text("POST", "/v1/auth/oidc/token", "grant_type=client_credentials")
            assert user.run("logout").stderr == "" and not provider.refresh_tokens


def test_tokens_of_another_purpose_and_unverified_addresses_are_refused(provider, server):
    for token in [
        provider.sign({"typ": "logout+jwt"}),
        provider.sign({"crit": ["x"], "x": 1}),
        provider.sign(events={}),
        provider.sign(nbf="1"),
        provider.sign(iss=[provider.issuer]),
        provider.sign(xms_edov=False),
        provider.sign(email="service:etl"),
        provider.sign(email=None, aud="api", auth_time=1),
    ]:
        with pytest.raises(RestError, match="401"):
            server.rest_as(token).get(WHOAMI)


def test_whoami_reports_a_missing_claim(provider, server, user):
    caller = server.rest_as(provider.sign(**{"example.org": {"teams": ["etl"]}})).get(WHOAMI)
    assert caller["groups"] == ["etl"] and "warnings" not in caller
    assert "no claim 'example.org.teams'" in user.log_in(browse)
    assert "no claim 'example.org.teams'" in user.run("auth", "whoami").stdout


def test_a_service_and_the_largest_token_work_on_every_protocol(provider, server):
    create_table(server, "service:etl", "group:readers")
    read_with_every_protocol(server, provider.sign({"typ": "at+jwt"}, aud="api", sub="etl", email=None))

    def with_groups(padding):
        return provider.sign(**{"example.org": {"teams": ["readers", *(f"{n:036}" for n in range(280)), "x" * padding]}})

    largest = with_groups(((16 << 10) - len(with_groups(0))) * 3 // 4 - 1)
    assert 16_380 <= len(largest) <= 16 << 10
    read_with_every_protocol(server, largest)


def test_the_console_may_call_the_token_endpoint_once_the_provider_is_up(binary, tmp_path):
    with stand_in(tmp_path) as provider:
        provider.is_down, origin = True, provider.discovery["token_endpoint"].removesuffix("/token")
        with servers.up(binary, tmp_path, *provider.options, auth=True) as server:
            provider.is_down = False
            allowed = f"connect-src 'self' {provider.issuer} {origin};"
            wait_for("the wider policy", lambda: allowed in browse(f"{server.url}/console/").headers["content-security-policy"])
