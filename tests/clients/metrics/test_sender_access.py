"""Credentials, grants, policies and quotas on the write and remote read routes."""

import base64
from dataclasses import replace

import pytest
from harness.rest import wait_for
from support.metrics import Metrics, encode_query, encode_v1, snappy

SERIES = [({"__name__": name}, [(1000, 1.0)]) for name in ("public", "secret")]
WRITES = [
    ("/api/v1/write", snappy(encode_v1(SERIES))),
    ("/write", b"m v=1"),
    ("/api/v2/write", b"m v=1"),
    ("/api/v3/write_lp", b"m v=1"),
]
READ = ("/api/v1/read", snappy(encode_query([], 0, 2000)))
POLICY = """
roles:
  sender: {grants: [{on: senders.samples, rights: [write]}]}
  sender_viewer: {grants: [{on: senders.samples, rights: [read]}]}
row_policies:
  senders.samples: {sender: "true", sender_viewer: "name = 'public'"}
"""


@pytest.fixture(scope="module")
def metrics(secured):
    secured.apply(
        {
            "sources/senders.yaml": "{name: senders.samples, metrics: {}}",
            "access/senders.yaml": POLICY,
        }
    )
    metrics = Metrics.of(secured, "senders.samples")
    metrics.write(SERIES)
    return metrics


def test_every_form_of_credential(secured, metrics):
    anonymous = replace(metrics, token=None)
    for path, body in [*WRITES, READ, ("/api/v1/labels", b"")]:
        assert anonymous.request("POST", path, body).status == 401
        for token, statuses in [(metrics.token, (200, 204)), ("wrong", (401,))]:
            for header in (
                f"Bearer {token}",
                f"Token {token}",
                "Basic " + base64.b64encode(f"any:{token}".encode()).decode(),
            ):
                assert (
                    anonymous.request(
                        "POST", path, body, {"authorization": header}
                    ).status
                    in statuses
                ), (path, header)
    assert [
        anonymous.request("POST", f"/write?u=any&p={token}", b"m v=1").status
        for token in (metrics.token, "wrong")
    ] == [204, 401]
    assert [anonymous.request("GET", path).status for path in ("/ping", "/health")] == [
        204,
        200,
    ]
    assert metrics.token not in secured.process.output() + str(
        secured.rest.get("/v1/auth/audit")
    )
    assert (
        metrics.request(
            "POST", "/write", b"m v=1", {"sec-fetch-site": "cross-site"}
        ).status
        == 403
    )


def test_grants_and_row_policies(secured, metrics):
    sender, viewer = (
        replace(metrics, token=secured.token(role, role))
        for role in ("sender", "sender_viewer")
    )
    for write in WRITES:
        assert [
            client.request("POST", *write).status
            for client in (sender, viewer, replace(sender, table="no.such"))
        ] == [204, 403, 403]
    assert [
        client.request("POST", *READ).status
        for client in (sender, replace(viewer, table="no.such"))
    ] == [403, 403]
    assert viewer.read([]) == SERIES[:1]
    denials = wait_for(
        "the audit log",
        lambda: secured.rest.get("/v1/auth/audit?kind=denial&principal=sender_viewer")[
            "events"
        ],
    )
    assert metrics.table in {event["object"] for event in denials}


@pytest.mark.parametrize("quota", ["principal/hasty_sender", "table/senders.samples"])
def test_a_write_over_a_quota_gets_503(secured, metrics, quota):
    client = replace(
        metrics, token=secured.token("hasty_sender", "sender", "sender_viewer")
    )

    def refusal(request):
        (response,) = wait_for(
            "a refusal",
            lambda: [r for r in [client.request("POST", *request)] if r.status >= 400],
        )
        return response.status, "retry-after" in response.headers

    secured.rest.call("PUT", f"/v1/auth/quotas/{quota}", {"requests_per_second": 1})
    try:
        assert [refusal(write) for write in WRITES] == [(503, True)] * len(WRITES)
        assert refusal(READ) == (429, True)
    finally:
        secured.rest.call("DELETE", f"/v1/auth/quotas/{quota}")
