"""Follows the guide's sections on backups: the commands come from docs/guides/kubernetes.md."""

import json
import re
import shlex

from release import ROOT, fetch, run, sql, wait_for

GUIDE = (ROOT / "docs/guides/kubernetes.md").read_text()
REPOSITORY = "s3://stele/backups"
VALUES = {"backup": {"location": REPOSITORY, "every": "10s", "keep": "1h", "keySecret": "backup-key"}}
TABLE = {"name": "raw.kept", "key": [{"id": "int64"}]}
COUNT = "select count(*) as n from raw.kept"


def commands(heading):
    section = GUIDE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)).splitlines()


def follow(heading, release, folder):
    """Runs the commands of a section in the release's namespace, with its values."""
    (folder / "my-values.yaml").write_text(json.dumps(release.values))
    replacements = {"-n stele ": f"-n {release.namespace} ", "helm/stele": shlex.quote(str(ROOT / "helm/stele")), "s3://backups/stele": REPOSITORY}
    assert commands(heading)
    for command in commands(heading):
        for old, new in replacements.items():
            command = command.replace(old, new)
        run("sh", "-c", command, cwd=folder)


def test_a_new_release_is_restored_from_the_scheduled_backups(cluster_release, tmp_path):
    with cluster_release("backed-up", VALUES) as old:
        follow("Back up the cluster", old, tmp_path)
        old.deploy()
        fetch(f"{old.url}/v1/tables", TABLE)
        fetch(f"{old.url}/v1/tables/raw.kept/ingest", {"id": 1})
        # The next backup may have begun before the write.
        count = len(old.get("/v1/admin/backups")["backups"])
        wait_for("two more backups", lambda: len(old.get("/v1/admin/backups")["backups"]) >= count + 2)

    with cluster_release("restored", VALUES) as new:
        new.kubectl("create", "secret", "generic", "backup-key", f"--from-file={tmp_path}/backup-key")
        follow("Restore the cluster from a backup", new, tmp_path)
        new.read_credentials()
        new.settle()
        assert int(wait_for("the row", lambda: sql(new.url, COUNT))[0]["n"]) == 1
        assert new.get("/v1/admin/backups")["schedule"]["paused"]
        new.stele("admin", "resume", "--take-over")
        restored_at = new.get("/v1/admin/backups")["restored"]["restored_at"]
        wait_for("a new backup", lambda: [backup for backup in new.get("/v1/admin/backups")["backups"] if backup["begun_at"] > restored_at])
        new.stele("admin", "backup", "verify")
