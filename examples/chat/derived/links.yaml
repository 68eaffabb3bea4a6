name: chat.links
description: one row a message and domain that it links to
# A day's rows are written once, when the day is complete; a late message swaps its day.
strategy: append
window: {every: day}
time_column: sent_at
key: {partition: [domain], cluster: [sent_at desc, message_id]}
sql: |
  select unnest(jsonb_array_elements_text(attrs->'link_domains')) as domain,
         sent_at,
         message_id,
         user_id,
         room
  from raw.messages
