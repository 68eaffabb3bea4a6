import static com.google.cloud.bigtable.data.v2.models.Filters.FILTERS;

import com.google.cloud.bigtable.admin.v2.BigtableTableAdminClient;
import com.google.cloud.bigtable.admin.v2.models.CreateBackupRequest;
import com.google.cloud.bigtable.admin.v2.models.CreateTableRequest;
import com.google.cloud.bigtable.admin.v2.models.RestoreTableRequest;
import com.google.cloud.bigtable.data.v2.BigtableDataClient;
import com.google.cloud.bigtable.data.v2.BigtableDataSettings;
import com.google.cloud.bigtable.data.v2.models.BulkMutation;
import com.google.cloud.bigtable.data.v2.models.ConditionalRowMutation;
import com.google.cloud.bigtable.data.v2.models.Mutation;
import com.google.cloud.bigtable.data.v2.models.Query;
import com.google.cloud.bigtable.data.v2.models.ReadModifyWriteRow;
import com.google.cloud.bigtable.data.v2.models.TableId;
import com.google.cloud.bigtable.data.v2.stub.metrics.NoopMetricsProvider;
import com.google.protobuf.ByteString;
import java.util.StringJoiner;
import org.threeten.bp.Instant;

/** Calls the admin and data APIs, and prints the results that test_other_languages.py expects. */
class BigtableScenario {
  private static final String ID = "My-Table";
  private static final TableId TABLE = TableId.of(ID);

  public static void main(String[] args) throws Exception {
    var settings = BigtableDataSettings.newBuilder().setProjectId("test").setInstanceId("java");
    settings.setMetricsProvider(NoopMetricsProvider.INSTANCE).disableInternalMetrics();
    try (var admin = BigtableTableAdminClient.create("test", "java");
        var data = BigtableDataClient.create(settings.build())) {
      var split = ByteString.copyFromUtf8("r2");
      admin.createTable(CreateTableRequest.of(ID).addFamily("f").addSplit(split));
      useRows(data);
      admin.awaitReplication(ID);

      var backup = CreateBackupRequest.of("c", "b").setSourceTableId(ID);
      admin.createBackup(backup.setExpireTime(Instant.now().plusSeconds(86_400)));
      admin.dropRowRange(ID, "r1");
      printKeys("remaining", data, Query.create(TABLE));
      admin.restoreTable(RestoreTableRequest.of("c", "b").setTableId("copy"));
      printKeys("restored", data, Query.create(TableId.of("copy")));
      admin.deleteTable(ID);
      System.out.println("tables " + String.join(" ", admin.listTables()));
    }
  }

  private static void useRows(BigtableDataClient data) {
    var bulk = BulkMutation.create(TABLE);
    for (int n = 0; n < 4; n++) {
      bulk.add("r" + n, Mutation.create().setCell("f", "q", "v" + n % 2));
    }
    data.bulkMutateRows(bulk);
    printKeys("filtered", data, Query.create(TABLE).filter(FILTERS.value().regex("v1")));

    var check = ConditionalRowMutation.create(TABLE, "r0").condition(FILTERS.value().regex("v0"));
    check.then(Mutation.create().setCell("f", "q", "seen"));
    System.out.println("matched " + data.checkAndMutateRow(check));

    var increment = ReadModifyWriteRow.create(TABLE, "r0").increment("f", "n", 5);
    var counter = data.readModifyWriteRow(increment).getCells().get(0).getValue();
    System.out.println("counter " + counter.asReadOnlyByteBuffer().getLong());
    System.out.println("split " + data.sampleRowKeys(TABLE).get(0).getKey().toStringUtf8());
  }

  private static void printKeys(String label, BigtableDataClient data, Query query) {
    var line = new StringJoiner(" ").add(label);
    data.readRows(query).forEach(row -> line.add(row.getKey().toStringUtf8()));
    System.out.println(line);
  }
}
