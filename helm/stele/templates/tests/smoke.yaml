{{- /*
Creates a table, writes two rows, checks a query and deletes the table. The image may have no shell, so each step is a
container, and the input files are annotations of the pod.
*/ -}}
{{- $id := list . "test" }}
{{- $table := "helm_test.smoke" }}
{{- $annotations := dict
      "helm.sh/hook" "test"
      "helm.sh/hook-delete-policy" "before-hook-creation"
      "stele/test-table" (toJson (dict "name" $table "key" (list (dict "id" "string")) "columns" (dict "amount" "int64")))
      "stele/test-rows" "{\"id\":\"a\",\"amount\":40}\n{\"id\":\"b\",\"amount\":2}\n" }}
{{- $files := list
      (dict "path" "table.yaml" "fieldRef" (dict "fieldPath" "metadata.annotations['stele/test-table']"))
      (dict "path" "rows.ndjson" "fieldRef" (dict "fieldPath" "metadata.annotations['stele/test-rows']")) }}
{{- $volumes := dict "input" (dict "path" "/etc/stele/test" "readOnly" true "source" (dict "downwardAPI" (dict "items" $files))) }}
{{- $create := list "table" "create" "/etc/stele/test/table.yaml" }}
{{- $delete := list "table" "delete" $table }}
{{- /* The cast fails unless the answer is right. */}}
{{- $check := printf "select cast(case when count(*) = 2 and sum(amount) = 42 then '42' else 'wrong answer' end as int) as total from %s" $table }}
{{- /* The first two steps remove what a failed test has left. Creating an existing table succeeds; deleting a missing one does not. */}}
{{- $steps := list
      (dict "name" "prepare" "args" $create)
      (dict "name" "clean" "args" $delete)
      (dict "name" "create" "args" $create)
      (dict "name" "write" "args" (list "ingest" $table "/etc/stele/test/rows.ndjson"))
      (dict "name" "query" "args" (list "sql" $check)) }}
{{- $pod := include "stele.pod" (dict "root" . "component" "test" "values" (include "stele.role" $id | fromYaml) "steps" $steps "args" $delete
      "env" (dict "STELE_URL" (include "stele.url" .) "STELE_USER" "helm-test") "volumes" $volumes "annotations" $annotations "restartPolicy" "Never") | fromYaml }}
apiVersion: v1
kind: Pod
{{ mergeOverwrite $pod (dict "metadata" (include "stele.metadata" $id | fromYaml)) | toYaml }}
