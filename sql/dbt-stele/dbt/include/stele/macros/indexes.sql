{# Indexes. A name is a hash of the columns, so an unchanged index is kept. Indexes with other names are left alone. #}

{% macro stele__create_indexes(relation) %}
  {% set wanted = {} %}
  {% for entry in config.get('indexes') or [] %}
    {% set index = adapter.parse_index(entry) %}
    {% set columns = index.columns | join(', ') %}
    {% if index.unique %}
      {% do exceptions.warn('The index of ' ~ relation ~ ' on (' ~ columns ~ ') does not enforce uniqueness: use a unique test.') %}
    {% endif %}
    {% do wanted.update({'dbt_' ~ local_md5(relation.identifier ~ ' ' ~ columns): columns}) %}
  {% endfor %}

  {% set query %}
    select indexname from pg_indexes
    where schemaname = '{{ relation.schema }}' and tablename = '{{ relation.identifier }}' and indexname ~ '^dbt_[0-9a-f]{32}$'
  {% endset %}
  {% set existing = run_query(query).rows | map('first') | list %}
  {% for name in existing if name not in wanted %}
    {% do run_query(get_drop_index_sql(relation, name)) %}
  {% endfor %}
  {% for name, columns in wanted.items() if name not in existing %}
    {% set refusal = adapter.execute_if_supported('create index if not exists ' ~ name ~ ' on ' ~ relation ~ ' (' ~ columns ~ ')') %}
    {% if refusal %}
      {% do exceptions.warn('Skipped the index of ' ~ relation ~ ' on (' ~ columns ~ '): ' ~ refusal) %}
    {% endif %}
  {% endfor %}
{% endmacro %}
