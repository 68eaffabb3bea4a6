{# persist_docs. Each COMMENT compiles its view again, so unchanged comments are not sent, and those of columns go in one statement. #}

{% macro stele__persist_docs(relation, model, for_relation, for_columns) %}
  {% set id = "'" ~ relation.include(database=false) ~ "'::regclass" %}
  {% if for_relation and config.persist_relation_docs() and model.description %}
    {% if run_query('select obj_description(' ~ id ~ ')').rows[0][0] != model.description %}
      {% do run_query(alter_relation_comment(relation, model.description)) %}
    {% endif %}
  {% endif %}
  {% if for_columns and config.persist_column_docs() and model.columns %}
    {% set stored = run_query('select attname, col_description(attrelid, attnum) from pg_attribute where attrelid = ' ~ id) %}
    {% do stele_comment_on_columns(relation, model, dict(stored.rows | map('list'))) %}
  {% endif %}
{% endmacro %}

{% macro stele_comment_on_columns(relation, model, stored) %}
  {% set changed = {} %}
  {% for name, column in validate_doc_columns(relation, model.columns, stored | list).items() %}
    {% if name in stored and column.description != (stored[name] or '') %}
      {% do changed.update({name: column.description}) %}
    {% endif %}
  {% endfor %}
  {% if relation.is_table %}
    {% for name, comment in changed.items() %}
      {% do run_query('comment on column ' ~ relation ~ '.' ~ adapter.quote(name) ~ ' is ' ~ postgres_escape_comment(comment)) %}
    {% endfor %}
  {% elif changed %}
    {% do stored.update(changed) %}
    {% set columns = adapter.columns_option(model, dict(stored.items() | selectattr(1))) %}
    {% do run_query('alter ' ~ relation.type | replace('_', ' ') ~ ' ' ~ relation ~ ' set (columns = ' ~ columns ~ ')') %}
  {% endif %}
{% endmacro %}
