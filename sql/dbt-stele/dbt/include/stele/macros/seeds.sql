{# Seeds. Unlike dbt's truncate and reload, this writes nothing to an unchanged seed, so its readers do not run. #}

{% materialization seed, adapter='stele' %}
  {{ return(stele_materialize(stele_build_seed)) }}
{% endmaterialization %}

{% macro stele_build_seed(sql, existing) %}
  {% if existing is not none and not existing.is_table %}
    {% do exceptions.raise_compiler_error("Cannot seed to '" ~ existing ~ "', it is a view") %}
  {% endif %}
  {% set csv = load_agate_table() %}
  {% do store_result('agate_table', response='OK', agate_table=csv) %}

  {# As on PostgreSQL, an existing seed keeps its columns and their types until a full refresh. #}
  {% set keeps_columns = existing is not none and not should_full_refresh() %}
  {% set staging = make_temp_relation(this) %}
  {% set ddl %}
    create table {{ staging }} (
    {%- if keeps_columns %}
      {%- for name, type, _not_null, _is_key in stele_columns(existing) %}
        {{ adapter.quote(name) }} {{ type }}{{ ',' if not loop.last }}
      {%- endfor %}
    {%- else %}
      {%- for name in csv.column_names %}
        {{ adapter.quote_seed_column(name | string, config.get('quote_columns')) }}
        {{ config.get('column_types', {}).get(name) or adapter.convert_type(csv, loop.index0) }}{{ ',' if not loop.last }}
      {%- endfor %}
    {%- endif %}
    )
  {% endset %}
  {% do run_query(ddl) %}
  {% do adapter.insert_rows(staging, get_seed_column_quoted_csv(model, csv.column_names), csv.rows) %}

  {% if keeps_columns %}
    {% do stele_write_differences(staging, existing) %}
  {% else %}
    {# A full refresh drops the seed and its views, as on PostgreSQL. Models with rows would survive there, so they must here. #}
    {% if existing is not none and not stele_maintained_readers(existing) %}
      {% do adapter.drop_relation(existing) %}
    {% endif %}
    {% do stele_publish_table(staging, load_cached_relation(this)) %}
  {% endif %}

  {% set code = 'CREATE' if should_full_refresh() else 'INSERT' %}
  {% call noop_statement('main', code ~ ' ' ~ csv.rows | length, code, csv.rows | length) %}{{ ddl }}{% endcall %}
  {{ return(this.incorporate(type='table')) }}
{% endmacro %}
