import com.google.cloud.bigtable.data.v2.BigtableDataClient;
import com.google.cloud.bigtable.data.v2.BigtableDataSettings;
import com.google.cloud.bigtable.data.v2.models.ChangeStreamMutation;
import com.google.cloud.bigtable.data.v2.models.CloseStream;
import com.google.cloud.bigtable.data.v2.models.ReadChangeStreamQuery;
import com.google.cloud.bigtable.data.v2.models.SetCell;
import com.google.cloud.bigtable.data.v2.stub.metrics.NoopMetricsProvider;
import java.time.Instant;
import java.util.List;

/** Prints the last hour of a change stream. This client validates and reassembles the chunks. */
public class ChangeStreamReader {
  public static void main(String[] args) throws Exception {
    var settings =
        BigtableDataSettings.newBuilderForEmulator("127.0.0.1", Integer.parseInt(args[0]));
    settings.setProjectId("admin").setInstanceId(args[1]);
    settings.setMetricsProvider(NoopMetricsProvider.INSTANCE).disableInternalMetrics();
    try (var data = BigtableDataClient.create(settings.build())) {
      var start = Instant.now().minusSeconds(3_600);
      print(data, ReadChangeStreamQuery.create("t").streamPartition("", "").startTime(start));
    }
  }

  private static void print(BigtableDataClient data, ReadChangeStreamQuery query) {
    for (var record : data.readChangeStream(query.endTime(Instant.now()))) {
      if (record instanceof ChangeStreamMutation change) {
        for (var entry : change.getEntries()) {
          var text = entry instanceof SetCell cell ? "set " + cell.getValue().size() : "other";
          System.out.println(change.getRowKey().toStringUtf8() + " " + text);
        }
      } else if (record instanceof CloseStream close) {
        for (var token : close.getChangeStreamContinuationTokens()) {
          var next = ReadChangeStreamQuery.create("t").streamPartition(token.getPartition());
          print(data, next.continuationTokens(List.of(token)));
        }
      }
    }
  }
}
