import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.StringJoiner;

/** Prints what the Flight SQL JDBC driver reads from flight.sales, and drops flight.scratch. */
public class FlightScenario {
  public static void main(String[] args) throws Exception {
    String url = "jdbc:arrow-flight-sql://" + args[0] + "?useEncryption=false";
    try (Connection connection = DriverManager.getConnection(url, "any", "any")) {
      printMetadata(connection.getMetaData());
      String sql = "select * from flight.sales where shop <> ? and n = ?";
      try (PreparedStatement statement = connection.prepareStatement(sql)) {
        for (long n = 1; n <= 2; n++) {
          statement.setString(1, "x");
          statement.setLong(2, n);
          print(statement.executeQuery(), "n", "price", "ratio", "ok", "doc");
        }
      }
      System.out.println(connection.createStatement().executeUpdate("drop table flight.scratch"));
    }
  }

  private static void printMetadata(DatabaseMetaData metadata) throws Exception {
    // Each of these throws if the server's SqlInfo lacks its value or has another type.
    for (var method : DatabaseMetaData.class.getMethods()) {
      if (method.getParameterCount() == 0 && method.getReturnType() != ResultSet.class) {
        try {
          method.invoke(metadata);
        } catch (ReflectiveOperationException e) {
          System.out.println(method.getName() + ": " + e.getCause());
        }
      }
    }
    System.out.println(metadata.getDatabaseProductName());
    print(metadata.getTables(null, "flight", "sal%", null), "TABLE_NAME", "TABLE_TYPE");
    ResultSet columns = metadata.getColumns(null, "flight", "sales", "price");
    print(columns, "COLUMN_NAME", "TYPE_NAME", "COLUMN_SIZE", "DECIMAL_DIGITS");
    print(metadata.getPrimaryKeys(null, "flight", "sales"), "COLUMN_NAME", "KEY_SEQ");
    print(metadata.getImportedKeys(null, "flight", "sales"), "FK_NAME");
  }

  private static void print(ResultSet rows, String... columns) throws SQLException {
    try (rows) {
      while (rows.next()) {
        StringJoiner line = new StringJoiner(",");
        for (String column : columns) {
          line.add(rows.getString(column));
        }
        System.out.println(line);
      }
    }
  }
}
