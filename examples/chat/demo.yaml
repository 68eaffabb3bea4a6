title: two years of public chat rooms
# The file holds everything up to here; windows after it need not run.
events: {source: raw.messages, complete_until: "2017-01-01"}
reads:
  - title: the busiest user's last three hours
    table: raw.messages
    pick: >
      select user_id, last_at - interval '3 hours' as "from", last_at + interval '1 second' as "to"
      from chat.users order by messages desc, user_id limit 1
    columns: [sent_at, room, attrs]
    limit: 8
  - title: the same user's last days, from a derived table
    table: chat.user_days
    pick: >
      select user_id, day - 7 as "from", day + 1 as "to"
      from chat.users order by messages desc, user_id limit 1
    columns: [day, messages, rooms, first_at, last_at]
  - title: the same user's row by its key
    table: chat.users
    pick: select user_id from chat.users order by messages desc, user_id limit 1
queries:
  - title: active users by month
    sql: select month, users, messages from chat.months order by month limit 25
  - title: users first seen in the first week of 2016, by weeks later
    sql: >
      select cohort, weeks_later, users
      from chat.weekly_retention where cohort = '2016-01-04' order by weeks_later limit 6
  - title: busiest week
    sql: select day as week_ending, users, messages from chat.rolling_active order by users desc, day limit 3
  - title: most linked domains
    sql: >
      select domain, count(*) as messages, count(distinct user_id) as users
      from chat.links group by domain order by messages desc, domain limit 5
late:
  title: two messages that arrive long after their day
  events:
    - user_id: 54ee77ff15522ed4b3dc7cbb
      sent_at: 2016-02-03T10:15:00.000Z
      message_id: late0001
      room_id: 55ca87910fc9f982bead115c
      room: FreeCodeCamp/40PlusDevs
      attrs: {chars: 40, words: 8}
    - user_id: 54ee77ff15522ed4b3dc7cbb
      sent_at: 2016-02-03T10:16:00.000Z
      message_id: late0002
      room_id: 55ca87910fc9f982bead115c
      room: FreeCodeCamp/40PlusDevs
      attrs: {chars: 61, words: 9, links: 1, link_domains: [docs.rs]}
