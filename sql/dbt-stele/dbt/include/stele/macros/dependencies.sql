{# A drop cascades to materialized views, which would be independent tables on PostgreSQL. #}

{% macro stele_drop_with_readers(relation) %}
  {% set readers = stele_maintained_readers(relation) %}
  {% if readers %}
    {% do exceptions.warn('Replacing ' ~ relation ~ ' drops these readers until they are built again: ' ~ readers | join(', ')) %}
  {% endif %}
  {% do adapter.drop_relation(relation) %}
{% endmacro %}

{# The names of the materialized views that read a relation, directly or not. #}
{% macro stele_maintained_readers(relation) %}
  {% set query %}
    with recursive readers(id) as (
      select to_regclass('{{ relation.include(database=false) }}')::oid
      union
      select r.ev_class from readers join pg_depend d on d.refobjid = readers.id join pg_rewrite r on r.oid = d.objid
    )
    select id::regclass::text from readers join pg_class c on c.oid = id
    where c.relkind = 'm' and id <> to_regclass('{{ relation.include(database=false) }}')::oid
    order by 1
  {% endset %}
  {{ return(run_query(query).rows | map('first') | list) }}
{% endmacro %}
