import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Scanner;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.formats.common.TimestampFormat;
import org.apache.flink.formats.json.JsonParserRowDataDeserializationSchema;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.Schema;
import org.apache.flink.table.api.TableDescriptor;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.runtime.typeutils.InternalTypeInfo;
import org.apache.flink.table.types.logical.RowType;
import org.apache.flink.table.types.logical.utils.LogicalTypeParser;

/** A Flink SQL client. It connects to a port of nexmark.py, reads one job from each line of JSON, and answers with the job's id. */
@SuppressWarnings("deprecation")
public class Client {
    public static void main(String[] arguments) {
        try (var socket = new Socket("127.0.0.1", Integer.parseInt(arguments[0]))) {
            var lines = new Scanner(socket.getInputStream(), StandardCharsets.UTF_8);
            while (lines.hasNextLine()) {
                var id = submit(new ObjectMapper().readTree(lines.nextLine()));
                socket.getOutputStream().write((id + "\n").getBytes(StandardCharsets.UTF_8));
            }
        } catch (Throwable error) {
            // Flink's threads would keep the process alive.
            error.printStackTrace();
            System.exit(1);
        }
    }

    /** The job reads the view `events` from a socket until that closes, and writes each query's changelog to a folder. */
    static String submit(JsonNode job) {
        var environment = new StreamExecutionEnvironment(GlobalConfiguration.loadConfiguration());
        var tables = StreamTableEnvironment.create(environment);
        var type = (RowType) LogicalTypeParser.parse(job.get("type").asText(), Client.class.getClassLoader());
        var events = environment.socketTextStream("127.0.0.1", job.get("port").asInt()).map(new Parser(type), InternalTypeInfo.of(type));
        var schema = Schema.newBuilder()
            .columnByExpression("ts", "coalesce(bid.ts, auction.ts, person.ts)")
            .watermark("ts", "ts - interval '4' second");
        tables.createTemporaryView("events", events, schema.build());
        job.get("setup").forEach(statement -> tables.executeSql(statement.asText()));
        var inserts = tables.createStatementSet();
        for (var query : job.get("queries")) {
            var sink = TableDescriptor.forConnector("filesystem").option("path", query.get("output").asText()).format("debezium-json");
            inserts.addInsert(sink.build(), tables.sqlQuery(query.get("sql").asText()));
        }
        return inserts.execute().getJobClient().orElseThrow().getJobID().toString();
    }

    /** Flink's JSON format. It parses all fields for every query, so that the cost of ingest is constant. */
    static class Parser extends RichMapFunction<String, RowData> {
        private final JsonParserRowDataDeserializationSchema format;

        Parser(RowType type) {
            format = new JsonParserRowDataDeserializationSchema(type, InternalTypeInfo.of(type), false, false, TimestampFormat.ISO_8601);
        }

        @Override
        public void open(OpenContext context) throws Exception {
            format.open(null);
        }

        @Override
        public RowData map(String line) throws Exception {
            return format.deserialize(line.getBytes(StandardCharsets.UTF_8));
        }
    }
}
