title: a week of a mobile game, most of it on Thursday 2026-01-15
events: {source: raw.game_events, generator: game}
reads:
  - title: the busiest player's last hour
    table: raw.game_events
    pick: >
      select user_id, last_at - interval '1 hour' as "from", last_at + interval '1 second' as "to"
      from game.players order by events desc, user_id limit 1
    columns: [at, event_type, device, level, score, price]
    limit: 8
  - title: the same player's days, from a derived table
    table: game.user_days
    pick: select user_id from game.players order by events desc, user_id limit 1
    columns: [day, events, levels, best_score, ads]
  - title: the same player's features, one row by its key
    table: game.user_features
    pick: select user_id from game.players order by events desc, user_id limit 1
queries:
  - title: revenue by day and device
    sql: >
      select day, device, purchases, buyers, round(cents / 100.0, 2) as revenue
      from game.revenue_daily order by cents desc, device, day limit 8
  - title: active players a day
    sql: >
      select day, sum(players) as players, sum(events) as events
      from game.daily_active group by day order by day limit 7
  - title: players first seen on Monday, by days later
    sql: >
      select cohort, days_later, players
      from game.retention where cohort = '2026-01-12' order by days_later limit 7
  - title: players with the most sessions
    sql: >
      select user_id, country, active_days, sessions, purchases, round(cents / 100.0, 2) as spent, uses_voice_chat
      from game.user_features order by sessions desc, user_id limit 5
stream:
  title: about 20 scores a second go into live.scores, which keeps them for an hour, and through three views
  setup:
    - create schema if not exists live
    - |
      create table if not exists live.scores (player text, at timestamptz, n bigint, points bigint, primary key (player, at desc, n))
      with (time_column = at, retention = '1 hour')
    - |
      create materialized view if not exists live.minutes as
      select date_trunc('minute', at) as minute, count(*) as scores, sum(points) as points from live.scores group by 1
    - |
      create materialized view if not exists live.last_5_minutes as
      select player, count(*) as scores, sum(points) as points from live.scores where at > now() - interval '5 minutes' group by 1
    - |
      create materialized view if not exists live.leaderboard as
      select player, points from live.last_5_minutes order by points desc, player limit 10
  batch: |
    insert into live.scores
    select 'player-' || (random() * 100)::int, now(), n, (random() * 1000)::int from generate_series(1, 20) n
  query: select * from live.leaderboard order by points desc
