// Scenario calls the admin and data APIs, and prints the results that test_other_languages.py expects.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"cloud.google.com/go/bigtable"
)

const tableID = "My-Table"

func main() {
	ctx := context.Background()
	admin := must(bigtable.NewAdminClient(ctx, "test", "go"))
	client := must(bigtable.NewClientWithConfig(ctx, "test", "go", bigtable.ClientConfig{MetricsProvider: bigtable.NoopMetricsProvider{}}))
	check(admin.CreatePresplitTable(ctx, tableID, []string{"r2"}))
	check(admin.CreateColumnFamily(ctx, tableID, "f"))
	useRows(ctx, client.Open(tableID))
	check(admin.WaitForReplication(ctx, tableID))

	check(admin.CreateBackup(ctx, tableID, "c", "b", time.Now().Add(24*time.Hour)))
	backup := must(admin.BackupInfo(ctx, "c", "b"))
	check(admin.DropRowRange(ctx, tableID, "r1"))
	fmt.Println("remaining", keys(ctx, client.Open(tableID)))
	check(admin.RestoreTable(ctx, "copy", "c", backup.Name))
	fmt.Println("restored", keys(ctx, client.Open("copy")))
	check(admin.DeleteTable(ctx, tableID))
	fmt.Println("tables", strings.Join(must(admin.Tables(ctx)), " "))
}

func useRows(ctx context.Context, table *bigtable.Table) {
	mutations := []*bigtable.Mutation{set("v0"), set("v1"), set("v0"), set("v1")}
	check(errors.Join(must(table.ApplyBulk(ctx, []string{"r0", "r1", "r2", "r3"}, mutations))...))
	fmt.Println("filtered", keys(ctx, table, bigtable.RowFilter(bigtable.ValueFilter("v1"))))

	var matched bool
	conditional := bigtable.NewCondMutation(bigtable.ValueFilter("v0"), set("seen"), nil)
	check(table.Apply(ctx, "r0", conditional, bigtable.GetCondMutationResult(&matched)))
	fmt.Println("matched", matched)

	increment := bigtable.NewReadModifyWrite()
	increment.Increment("f", "n", 5)
	fmt.Println("counter", binary.BigEndian.Uint64(must(table.ApplyReadModifyWrite(ctx, "r0", increment))["f"][0].Value))
	fmt.Println("split", must(table.SampleRowKeys(ctx))[0])
}

func set(value string) *bigtable.Mutation {
	mutation := bigtable.NewMutation()
	mutation.Set("f", "q", bigtable.Now(), []byte(value))
	return mutation
}

func keys(ctx context.Context, table *bigtable.Table, options ...bigtable.ReadOption) string {
	var found []string
	check(table.ReadRows(ctx, bigtable.InfiniteRange(""), func(row bigtable.Row) bool {
		found = append(found, row.Key())
		return true
	}, options...))
	return strings.Join(found, " ")
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
