{% macro stele__apply_grants(relation, grant_config, should_revoke) %}
  {% if grant_config %}
    {% do exceptions.warn('Skipped the grants of ' ~ relation ~ ': Stele takes grants from access policies.') %}
  {% endif %}
{% endmacro %}
