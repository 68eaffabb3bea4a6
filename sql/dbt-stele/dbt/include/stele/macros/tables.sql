{# Plain tables. New rows go to a staging table first, and only their differences reach the table and its readers. #}

{% macro stele__make_temp_relation(base_relation, suffix) %}
  {{ return(adapter.staging_relation(base_relation) if execute else base_relation) }}
{% endmacro %}

{% macro stele__create_table_as(temporary, relation, sql) -%}
  {{ config.get('sql_header') or '' }}
  {% if config.get('contract').enforced %}
    {% do get_assert_columns_equivalent(sql) %}
  {% endif %}
  {% if config.get('contract').enforced and not temporary %}
    create table {{ relation }} {{ get_table_columns_and_constraints() }};
    insert into {{ relation }} {{ get_select_subquery(sql) }};
  {% else %}
    create table {{ relation }} as
{{ sql }}
    ;
  {% endif %}
{%- endmacro %}

{% macro stele_build_table(sql, existing) %}
  {% set staging = make_temp_relation(this) %}
  {% call statement('main') %}
    {{ get_create_table_as_sql(false, staging, sql) }}
  {% endcall %}
  {{ return(stele_publish_table(staging, existing)) }}
{% endmacro %}

{% macro stele_publish_table(staging, existing) %}
  {% set relation = this.incorporate(type='table') %}
  {% set changes = adapter.type_changes(stele_columns(existing), stele_columns(staging)) if existing is not none and existing.is_table else none %}
  {% if changes is not none %}
    {% if changes %}
      {% do run_query('alter table ' ~ relation ~ ' ' ~ changes | join(', ')) %}
    {% endif %}
    {% do stele_write_differences(staging, relation) %}
  {% else %}
    {% if existing is not none %}
      {% do stele_drop_with_readers(existing) %}
    {% endif %}
    {% do adapter.rename_relation(staging, relation) %}
  {% endif %}
  {{ return(relation) }}
{% endmacro %}

{% macro stele_columns(relation) %}
  {% set query %}
    select attname, format_type(atttypid, atttypmod), attnotnull,
      exists (select 1 from pg_constraint where conrelid = attrelid and contype = 'p' and attnum = any(conkey))
    from pg_attribute where attrelid = '{{ relation.include(database=false) }}'::regclass order by attnum
  {% endset %}
  {{ return(run_query(query).rows | map('list') | list) }}
{% endmacro %}

{# Rewrites the rows whose numbers of copies differ. Rows are compared as text, so one condition matches nulls too. #}
{% macro stele_write_differences(staging, relation) %}
  {% set image = 'row(' ~ adapter.get_columns_in_relation(relation) | map(attribute='quoted') | join(', ') ~ ')::text' %}
  {% set changed %}
    select image
    from (select {{ image }} as image, 1 as copies from {{ staging }} union all select {{ image }}, -1 from {{ relation }}) as images
    group by image having sum(copies) <> 0
  {% endset %}
  {% if run_query(changed ~ ' limit 1').rows %}
    {% do run_query('delete from ' ~ relation ~ ' where ' ~ image ~ ' in (' ~ changed ~ '); '
      ~ 'insert into ' ~ relation ~ ' select * from ' ~ staging ~ ' where ' ~ image ~ ' in (' ~ changed ~ ')') %}
  {% endif %}
{% endmacro %}
