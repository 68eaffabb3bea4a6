{# The materializations of models. Each replaces its relation in place, so that the models downstream keep running. #}

{% materialization view, adapter='stele' %}
  {{ return(stele_materialize(stele_build_view)) }}
{% endmaterialization %}

{% materialization materialized_view, adapter='stele' %}
  {{ return(stele_materialize(stele_build_materialized_view)) }}
{% endmaterialization %}

{% materialization table, adapter='stele' %}
  {{ return(stele_materialize(stele_build_materialized_view if stele_is_maintained() else stele_build_table)) }}
{% endmaterialization %}

{% materialization incremental, adapter='stele' %}
  {% set strategy = config.get('incremental_strategy') or 'default' %}
  {# Fails for an unknown strategy. #}
  {% do adapter.get_incremental_strategy_macro(context, strategy) %}
  {# dbt compiles a microbatch model once for each batch, and never as a whole. #}
  {% set is_maintained = strategy != 'microbatch' and stele_is_maintained() %}
  {% set existing = load_cached_relation(this) %}

  {% if existing is not none and existing.is_table and not should_full_refresh() %}
    {% if is_maintained %}
      {% do stele_warn_of_plain_table('it exists as one, and only --full-refresh replaces it') %}
    {% endif %}
    {{ return(materialization_incremental_default()) }}
  {% endif %}
  {% if existing is not none and existing.is_materialized_view and config.get('on_schema_change') == 'fail' and not should_full_refresh() %}
    {% set old, new = get_columns_in_query('select * from ' ~ existing) | sort, get_columns_in_query(sql) | sort %}
    {% if old != new %}
      {% do exceptions.raise_compiler_error('on_schema_change is fail, and the columns change from ' ~ old ~ ' to ' ~ new ~ ': use --full-refresh') %}
    {% endif %}
  {% endif %}
  {{ return(stele_materialize(stele_build_materialized_view if is_maintained else stele_build_table)) }}
{% endmaterialization %}

{# `build` takes the model's SQL and its existing relation, and returns the new relation. #}
{% macro stele_materialize(build) %}
  {% set warnings, existing = adapter.maintenance_warnings(model), load_cached_relation(this) %}
  {% if existing is not none and (invocation_args_dict.get('empty') or invocation_args_dict.get('sample')) and stele_has_lasting_rows(existing) %}
    {{ return(stele_only_check(sql, existing)) }}
  {% endif %}
  {{ run_hooks(pre_hooks, inside_transaction=false) }}
  {{ run_hooks(pre_hooks, inside_transaction=true) }}
  {% if config.get('sql_header') %}
    {% do run_query(config.get('sql_header')) %}
  {% endif %}

  {% set relation = build(sql, load_cached_relation(this)) %}
  {% for warning in warnings if not relation.is_table %}
    {% do adapter.log_warning(this ~ ' ' ~ warning ~ '.') %}
  {% endfor %}

  {# The cache would keep the type that the relation had before. #}
  {% do adapter.recache(relation) %}
  {% if not relation.is_view %}
    {% do create_indexes(relation) %}
  {% endif %}
  {% do apply_grants(relation, config.get('grants'), should_revoke=false) %}
  {% do persist_docs(relation, model) %}
  {{ run_hooks(post_hooks, inside_transaction=true) }}
  {{ run_hooks(post_hooks, inside_transaction=false) }}
  {{ return({'relations': [relation]}) }}
{% endmacro %}

{# Whether emptying a model would lose rows that PostgreSQL keeps: those of an incremental model, or of a reader. #}
{% macro stele_has_lasting_rows(existing) %}
  {% set readers %}
    select 1 from pg_depend where refobjid = '{{ existing.include(database=false) }}'::regclass and deptype = 'n'
  {% endset %}
  {{ return((config.get('materialized') in ['incremental', 'materialized_view'] and not should_full_refresh()) or run_query(readers).rows | length > 0) }}
{% endmacro %}

{% macro stele_only_check(sql, existing) %}
  {% do get_columns_in_query(sql) %}
  {% do adapter.log_warning(this ~ ' keeps its definition and its rows: with --empty or --sample, its SQL is only checked.') %}
  {% do store_raw_result('main', message='CHECKED', code='CHECKED', rows_affected=-1) %}
  {{ return({'relations': [existing]}) }}
{% endmacro %}

{% macro stele_is_maintained() %}
  {% if config.get('maintained') is not none %}
    {{ return(config.get('maintained', validator=validation.any[true, false])) }}
  {% endif %}
  {% set reason = adapter.plain_table_reason(model) %}
  {% if reason %}
    {% do stele_warn_of_plain_table(reason) %}
  {% endif %}
  {{ return(not reason) }}
{% endmacro %}

{% macro stele_warn_of_plain_table(reason) %}
  {% do exceptions.warn(this ~ ' is a plain table, which only dbt runs update: ' ~ reason ~ '. Set maintained: false to accept that.') %}
{% endmacro %}
