import java.sql.Array;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.Arrays;
import java.util.TimeZone;

/** Prints what JDBC reads and writes. The arguments are a URL and an empty copy of wire.items. */
public class PostgresScenario {
  public static void main(String[] args) throws SQLException {
    TimeZone.setDefault(TimeZone.getTimeZone("Asia/Kolkata"));
    try (Connection connection = DriverManager.getConnection(args[0])) {
      copyInBatch(connection, args[1]);
      repeat(connection, "select * from " + args[1] + " where id = ?");
      repeat(connection, "select *, at::date, id + 1 from wire.items where id >= ? order by id");
      connection.setAutoCommit(false);
      connection.setReadOnly(true);
      connection.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
      recover(connection);
      readInPages(connection);
      connection.commit();
      System.out.println(connection.isValid(60) + " " + connection.getTransactionIsolation());
    }
  }

  private static void copyInBatch(Connection connection, String table) throws SQLException {
    ResultSet rows = connection.createStatement().executeQuery("select * from wire.items");
    int width = rows.getMetaData().getColumnCount();
    String sql = "insert into " + table + " values (?" + ", ?".repeat(width - 1) + ")";
    try (PreparedStatement insert = connection.prepareStatement(sql)) {
      while (rows.next()) {
        for (int column = 1; column <= width; column++) {
          insert.setObject(column, rows.getObject(column));
        }
        insert.addBatch();
      }
      System.out.println(Arrays.toString(insert.executeBatch()));
    }
  }

  /** The driver switches to a named statement and to binary results after five executions. */
  private static void repeat(Connection connection, String sql) throws SQLException {
    try (PreparedStatement select = connection.prepareStatement(sql)) {
      for (int round = 0; round < 10; round++) {
        select.setInt(1, round % 4 + 1);
        print(select.executeQuery());
      }
    }
  }

  private static void print(ResultSet rows) throws SQLException {
    var columns = rows.getMetaData();
    while (rows.next()) {
      for (int column = 1; column <= columns.getColumnCount(); column++) {
        Object value = rows.getObject(column);
        Object[] shown = {
          columns.getColumnLabel(column),
          columns.getColumnTypeName(column),
          columns.getScale(column),
          value instanceof Array array ? array.getArray() : value
        };
        System.out.println(Arrays.deepToString(shown));
      }
    }
  }

  private static void recover(Connection connection) throws SQLException {
    Savepoint savepoint = connection.setSavepoint();
    try (Statement statement = connection.createStatement()) {
      statement.setQueryTimeout(1);
      statement.execute("select pg_sleep(20)");
    } catch (SQLException error) {
      System.out.println(error.getSQLState());
      connection.rollback(savepoint);
    }
  }

  private static void readInPages(Connection connection) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.setFetchSize(1000);
      ResultSet rows = statement.executeQuery("select n from generate_series(1, 1000000) g(n)");
      long sum = 0;
      while (rows.next()) {
        sum += rows.getLong(1);
      }
      System.out.println(sum);
    }
  }
}
