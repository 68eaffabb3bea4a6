{# Views and materialized views. For an unchanged definition, Stele only waits until it reflects all earlier writes. #}

{% macro stele_build_view(sql, existing) %}
  {% set relation = this.incorporate(type='view') %}
  {% if config.get('contract').enforced %}
    {% do get_assert_columns_equivalent(sql) %}
  {% endif %}
  {% if existing is not none and existing.is_table %}
    {# Invalid SQL must fail before the drop. #}
    {% do get_columns_in_query(sql) %}
    {% do stele_drop_with_readers(existing) %}
  {% endif %}
  {% call statement('main') -%}
    create or replace view {{ relation }} as
{{ sql }}
  {%- endcall %}
  {{ return(relation) }}
{% endmacro %}

{% macro stele_build_materialized_view(sql, existing) %}
  {% set relation = this.incorporate(type='materialized_view') %}
  {% set query = stele_apply_contract(sql) %}
  {% if existing is not none and existing.is_table %}
    {# An empty view shows before the drop whether Stele can maintain the query. #}
    {% set trial = adapter.staging_relation(this, 'materialized_view') %}
    {% set refusal = adapter.execute_if_supported(stele_materialized_view_sql(trial, 'select * from (\n' ~ query ~ '\n) q where false')) %}
    {% if refusal %}
      {{ return(stele_fall_back_to_table(sql, existing, refusal)) }}
    {% endif %}
    {% do stele_drop_with_readers(existing) %}
  {% endif %}

  {% set ddl = stele_materialized_view_sql(relation, query) %}
  {% do write(ddl) %}
  {% set refusal = adapter.execute_if_supported(ddl) %}
  {% if refusal %}
    {{ return(stele_fall_back_to_table(sql, load_cached_relation(this), refusal)) }}
  {% endif %}
  {% do store_raw_result('main', message='CREATE MATERIALIZED VIEW', code='CREATE MATERIALIZED VIEW', rows_affected=-1) %}
  {{ return(relation) }}
{% endmacro %}

{% macro stele_materialized_view_sql(relation, query) -%}
  create or replace materialized view {{ relation }} {{ adapter.view_options(model) }} as
{{ query }}
{%- endmacro %}

{% macro stele_fall_back_to_table(sql, existing, refusal) %}
  {% if config.get('maintained') or config.get('options') %}
    {% do exceptions.raise_database_error(refusal) %}
  {% endif %}
  {% set relation = stele_build_table(sql, existing) %}
  {% do stele_warn_of_plain_table(refusal) %}
  {{ return(relation) }}
{% endmacro %}

{# Checks a contract, and returns a query with its column order and types. #}
{% macro stele_apply_contract(sql) %}
  {% if not config.get('contract').enforced %}
    {{ return(sql) }}
  {% endif %}
  {% do get_assert_columns_equivalent(sql) %}
  {# Warns of unsupported constraints. #}
  {% do get_table_columns_and_constraints() %}
  select
  {%- for column in model['columns'].values() %}
    {%- set name = adapter.quote(column.name) if column.quote else column.name %}
    {# A cast to a string type would truncate long values. -#}
    {{ 'cast(' ~ name ~ ' as ' ~ column.data_type ~ ')' if column.data_type.lower().startswith(('numeric(', 'decimal(')) else name }} as {{ name }}
    {{- ',' if not loop.last }}
  {%- endfor %}
  from (
{{ sql }}
  ) as model_subq
{% endmacro %}
