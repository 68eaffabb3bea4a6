// Calls the admin and data APIs, and prints the results that test_other_languages.py expects.
const { Bigtable } = require("@google-cloud/bigtable");

const ids = ([items]) => items.map((item) => item.id).join(" ");

async function useRows(table) {
  await table.insert([0, 1, 2, 3].map((n) => ({ key: `r${n}`, data: { f: { q: `v${n % 2}` } } })));
  console.log("filtered", ids(await table.getRows({ filter: { value: "v1" } })));
  const [matched] = await table.row("r0").filter({ value: "v0" }, { onMatch: [{ method: "insert", data: { f: { q: "seen" } } }] });
  console.log("matched", matched);
  const [counter] = await table.row("r0").increment("f:n", 5);
  console.log("counter", counter);
  const [samples] = await table.sampleRowKeys();
  console.log("split", samples[0].key.toString());
}

async function main() {
  const bigtable = new Bigtable({ projectId: "test", metricsEnabled: false });
  const instance = bigtable.instance("node");
  const [table] = await instance.createTable("My-Table", { families: ["no-rule"], splits: [Buffer.from("r2")] });
  await table.createFamily("f", { rule: { versions: 1 } });
  await useRows(table);
  await table.waitForReplication();

  const [backup, creation] = await table.createBackup("b", { expireTime: new Date(Date.now() + 86_400_000) });
  await creation.promise();
  await table.deleteRows("r1");
  console.log("remaining", ids(await table.getRows()));
  const [copy, restore] = await backup.restore("copy");
  await restore.promise();
  console.log("restored", ids(await copy.getRows()));
  await table.delete();
  console.log("tables", ids(await instance.getTables()));
  await bigtable.close();
}

main();
