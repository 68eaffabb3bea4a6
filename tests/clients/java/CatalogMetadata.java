import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Set;
import java.util.StringJoiner;

/** Prints the JDBC metadata of the schema {@code shop}. The argument is a JDBC URL. */
public class CatalogMetadata {
  /** Stele's catalogs have no size estimates. */
  private static final Set<String> ESTIMATES = Set.of("CARDINALITY", "PAGES");

  public static void main(String[] arguments) throws SQLException {
    try (Connection connection = DriverManager.getConnection(arguments[0])) {
      DatabaseMetaData meta = connection.getMetaData();
      System.out.println(connection.getSchema() + " " + meta.getMaxColumnNameLength());
      System.out.println(meta.getMaxColumnsInIndex() + " " + meta.getSQLKeywords());
      printWhere(meta.getCatalogs(), "TABLE_CAT", "stele");
      printWhere(meta.getSchemas(), "TABLE_SCHEM", "shop");
      printWhere(meta.getTypeInfo(), "TYPE_NAME", "_float8");
      print(meta.getTables(null, "shop", "%", null));
      print(meta.getTables("stele", "sh_p", "ord%", new String[] {"TABLE", "VIEW"}));
      print(meta.getColumns(null, "shop", "%", "%"));
      print(meta.getFunctions(null, "shop", "%"));
      print(meta.getProcedures(null, "shop", "%"));
      print(meta.getFunctionColumns(null, "shop", "%", "%"));
      printWhere(meta.getUDTs(null, "shop", "%", null), "TYPE_NAME", "orders");
      // The driver switches to the binary format after five executions.
      for (int round = 0; round < 3; round++) {
        for (String table : new String[] {"orders", "order", "paid"}) {
          printTable(meta, table);
        }
      }
    }
  }

  private static void printTable(DatabaseMetaData meta, String table) throws SQLException {
    print(meta.getColumns(null, "shop", table, "%"));
    print(meta.getPrimaryKeys(null, "shop", table));
    print(meta.getIndexInfo(null, "shop", table, false, true));
    print(meta.getImportedKeys(null, "shop", table));
    print(meta.getExportedKeys(null, "shop", table));
    print(meta.getBestRowIdentifier(null, "shop", table, DatabaseMetaData.bestRowSession, true));
    printPrivileges(meta.getTablePrivileges(null, "shop", table));
    printPrivileges(meta.getColumnPrivileges(null, "shop", table, "id"));
  }

  private static void printPrivileges(ResultSet rows) throws SQLException {
    while (rows.next()) {
      if (rows.getString("PRIVILEGE").equals("SELECT")) {
        System.out.println(rows.getString("GRANTEE") + " reads " + rows.getString("TABLE_NAME"));
      }
    }
  }

  private static void print(ResultSet rows) throws SQLException {
    while (rows.next()) {
      printRow(rows);
    }
  }

  private static void printWhere(ResultSet rows, String column, String value) throws SQLException {
    while (rows.next()) {
      if (value.equals(rows.getString(column))) {
        printRow(rows);
      }
    }
  }

  private static void printRow(ResultSet rows) throws SQLException {
    StringJoiner line = new StringJoiner(" ");
    for (int at = 1; at <= rows.getMetaData().getColumnCount(); at++) {
      String name = rows.getMetaData().getColumnLabel(at).toUpperCase();
      if (!ESTIMATES.contains(name)) {
        line.add(name + "=" + rows.getString(at));
      }
    }
    System.out.println(line);
  }
}
