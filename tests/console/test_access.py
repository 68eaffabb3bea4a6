"""The console with authentication: the login, single sign-on, tokens, roles, quotas, the audit log and erasures."""

import re
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness.processes import Process
from harness.provider import stand_in
from harness.proxy import PREFIX
from harness.rest import Rest, RestError, wait_for
from playwright.sync_api import expect
from scenario import MARKUP, Dialog, button, expect_text_only, link, run_command

ADMIN_TOKEN = "the-admin-token-of-the-console-tests"
PROVIDER = Path(__file__).resolve().parents[1] / "it/auth/provider.mjs"
PROJECT = {
    "sources/users.yaml": "{name: raw.users, key: [id: string], columns: {region: string}, subject: {column: id}}",
    "access/roles.yaml": """
roles:
  analyst: {grants: [{on: raw.users, rights: [read]}], masks: {card: {partial: {last: 4}}}}
row_policies:
  raw.users: {analyst: "region = 'eu'"}
""",
}


@contextmanager
def secured(binary, folder, *options):
    (folder / "token").write_text(ADMIN_TOKEN)
    process = Process([binary, "up", f"--dir={folder}/data", f"--admin-token-file={folder}/token", *options], folder / "up.log")
    try:
        wait_for("an answer to SQL", lambda: Rest(process.address, ADMIN_TOKEN).sql("select count(*) from system.runs"))
        yield process
    finally:
        process.kill()


@pytest.fixture(scope="module")
def server(binary, tmp_path_factory):
    project = tmp_path_factory.mktemp("project")
    for name, text in PROJECT.items():
        (project / name).parent.mkdir()
        (project / name).write_text(text)
    with secured(binary, tmp_path_factory.mktemp("secured")) as process:
        as_admin(binary, f"export STELE_URL=http://{process.address}; cd {project} && stele table create sources/* && stele derived apply --yes")
        Rest(process.address, ADMIN_TOKEN).ingest("raw.users", [{"id": "ann", "region": "eu"}, {"id": "bob", "region": "us"}])
        yield process


def as_admin(binary, command):
    return run_command(binary, f"export STELE_TOKEN={ADMIN_TOKEN}; {command}")


def log_in(console, token, route=""):
    console.tolerate(401, "/v1/")
    console.open(route, ".login")
    console.page.get_by_label("Token").fill(token)
    button(console.page, "Log in").click()
    return console


def test_the_login_keeps_the_route_and_a_wrong_token_is_refused(server, visit):
    console = log_in(visit(server), "wrong", "servers")
    page = console.page
    expect(page.get_by_role("alert")).to_contain_text("token")
    log_in(console, ADMIN_TOKEN, "servers")
    expect(console.card("Tablet servers")).to_contain_text("live")
    page.reload()
    button(page, "Log out").click()
    expect(page.locator("h1")).to_have_text("Log in to Stele")
    assert ADMIN_TOKEN not in page.evaluate("JSON.stringify([sessionStorage, localStorage, document.cookie])") + str(console.requests)


def test_a_new_token_shows_a_user_only_their_rows_until_it_is_revoked(server, visit):
    admin = log_in(visit(server), ADMIN_TOKEN, "access")
    Dialog(button(admin.page, "Create token"), principal="carol", roles="analyst", description=MARKUP).confirm()
    token = admin.card("New token").locator("code").text_content()
    expect_text_only(admin, admin.row("Tokens", "carol"))

    user = log_in(visit(server), token)
    expect(user.page.get_by_role("navigation", name="Sections").get_by_role("link")).to_have_text(["Data"])
    user.open("data?tab=rows&table=raw.users", ".values")
    expect(user.card("Rows").locator("tbody tr")).to_have_text([re.compile("ann")])

    Dialog(button(admin.row("Tokens", "carol"), "Revoke")).confirm()
    user.page.reload()
    expect(user.page.locator(".login")).to_contain_text("expired or was revoked")
    link(admin.page, "Audit log").click()
    expect(admin.row("Audit log", "carol").filter(has_text="login").first).to_be_visible()
    link(admin.page, "Roles").click()
    expect(admin.row("Roles", "analyst")).to_contain_text(re.compile("read on raw.users.*last 4"))
    expect(admin.card("Row policies")).to_contain_text("region = 'eu'")


@pytest.mark.long
def test_rotation_and_quotas_work_by_button_and_by_command(server, visit, binary):
    console = log_in(visit(server), ADMIN_TOKEN, "access")
    dialog = Dialog(button(console.page, "Create token"), principal="loader")
    old = as_admin(binary, dialog.command()).strip()
    dialog.close()
    assert Rest(server.address, old).get("/v1/auth/whoami")["principal"] == "loader"
    Dialog(button(console.row("Tokens", "loader"), "Rotate"), grace="0s").confirm()
    assert Rest(server.address, console.card("New token").locator("code").text_content()).get("/v1/auth/whoami")["principal"] == "loader"
    with pytest.raises(RestError, match="401"):
        Rest(server.address, old).get("/v1/auth/whoami")

    link(console.page, "Quotas").click()
    Dialog(button(console.page, "Set quota"), name="loader", rate=7).confirm()
    dialog = Dialog(button(console.row("Quotas", "loader"), "Change"), memory=1 << 30)
    as_admin(binary, dialog.command())
    dialog.close()
    expect(console.row("Quotas", "loader")).to_contain_text(re.compile("7.*GiB"))
    Dialog(button(console.page, "Remove")).confirm()
    expect(console.card("Quotas")).to_contain_text("No quotas")


def test_an_erasure_ends_with_a_receipt(server, visit):
    console = log_in(visit(server), ADMIN_TOKEN, "erasures")
    Dialog(button(console.page, "Erase a subject"), subject="bob").confirm()
    console.card("Erasures").get_by_role("link").click()
    # WAL segments are kept for a minute.
    expect(console.page.locator(".page-header .badge")).to_have_text("done", timeout=240_000)
    expect(console.row("Tables", "raw.users").locator("td")).to_have_text(["raw.users", "1", "purged"])


@pytest.fixture
def provider(tmp_path):
    """`oidc-provider`, at the version of the integration tests."""
    if not shutil.which("npm"):
        pytest.skip("npm is not on the PATH")
    version = re.search(r'VERSION: &str = "(.+)"', PROVIDER.with_suffix(".rs").read_text())[1]
    subprocess.run(["npm", "install", "--no-audit", "--ignore-scripts", "--prefix", tmp_path, f"oidc-provider@{version}"], check=True)
    process = Process(["node", str(PROVIDER), f"{tmp_path}/node_modules/oidc-provider"], tmp_path / "provider.log")
    yield process
    process.kill()


def test_single_sign_on_returns_to_the_route_and_checks_the_state(binary, tmp_path, provider, visit):
    options = [f"--oidc-issuer=http://{provider.address}", "--oidc-client-id=console", "--oidc-admin-group=clerks"]
    with secured(binary, tmp_path, *options) as process:
        console = visit(process)
        page = console.page
        provider.rest.post("/test/register", {"redirect": f"{console.base}/console/"})
        # The provider's login page imports a web font.
        page.route("https://**/*", lambda route: route.fulfill(content_type="text/css", body=""))
        console.tolerate(401, "/v1/")
        console.tolerate(404, "favicon")
        page.goto(f"{console.base}/console/?state=unknown&code=x")
        expect(page.get_by_role("alert")).to_contain_text("not started in this tab")

        console.open("servers", ".login")
        button(page, "Log in with single sign-on").click()
        page.locator("[name=login]").fill("dora")
        page.locator("[name=password]").fill("any")
        button(page, "Sign-in").click()
        button(page, "Continue").click()
        expect(page.get_by_text("Logged in as dora")).to_be_visible()
        expect(console.card("Tablet servers")).to_contain_text("live")
        assert page.url.endswith(f"{PREFIX}/console/#/servers")
        page.goto("about:blank")
        console.problems = [problem for problem in console.problems if not problem.startswith("request outside")]


@pytest.mark.parametrize("secret", [None, "the-secret"])
@pytest.mark.long
def test_single_sign_on_works_with_a_refused_scope_and_a_token_endpoint_on_another_host(binary, tmp_path, visit, secret):
    (tmp_path / "secret").write_text(secret or "")
    options = [f"--oidc-client-secret-file={tmp_path}/secret", "--oidc-scopes=email,api,offline_access"] if secret else []
    with stand_in(tmp_path) as provider, secured(binary, tmp_path, *provider.options, "--oidc-admin-group=ops", *options) as process:
        provider.secret, provider.foreign_scopes = secret, {"groups"}
        Rest(process.address, provider.sign()).get("/v1/auth/whoami")
        console = visit(process)
        console.tolerate(401, "/v1/")
        console.open("data", ".login")
        button(console.page, "Log in with single sign-on").click()
        expect(console.page.locator(".account")).to_contain_text(re.compile("Logged in as ann@example.com.*no claim 'groups'"))
        assert provider.scopes == ["openid", "email", *(["api"] if secret else [])]
        console.page.goto("about:blank")
        console.problems = [problem for problem in console.problems if not problem.startswith("request outside")]
