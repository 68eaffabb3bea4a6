-- Nexmark's events, for DuckDB. Event `n` happens at millisecond `n`, and its values depend only on `n`.
-- The table `numbers` has one row for each event.
create macro draw(n, salt, bound) as (md5_number_lower(n || salt) % bound::ubigint)::bigint;
create macro pick(n, salt, choices) as choices[1 + draw(n, salt, len(choices))];
create macro letters(n, salt, size) as
    left(array_to_string([md5(n || salt || part) for part in range(size // 32 + 1)], ''), size);
create macro event_time(n) as strftime(timestamp '2025-01-01 19:59:58' + to_milliseconds(n), '%Y-%m-%dT%H:%M:%S.%g');
create macro cents(n, salt) as (100 * pow(10, draw(n, salt, 6000000) / 1e6))::bigint;
-- One of the last `active` ids, or of the next 10, which do not exist yet.
create macro recent(n, salt, newest, active) as newest + 10 - draw(n, salt, least(newest + 1, active) + 10);
create macro hot(newest) as newest // 100 * 100;

create table person as
select n, n // 50 as id, letters(n, 'name', 12) as name, letters(n, 'email', 7) || '@example.com' as email,
    letters(n, 'card', 19) as card, 'city ' || draw(n, 'city', 10) as city,
    pick(n, 'state', ['AZ', 'CA', 'ID', 'OR', 'WA', 'WY']) as us_state, event_time(n) as ts, letters(n, 'extra', 126) as extra
from numbers where n % 50 = 0;

-- An auction lasts on average until 100 further auctions have opened.
create table auction as
select n, n // 50 * 3 + n % 50 - 1 as id, letters(n, 'item', 12) as item, letters(n, 'details', 50) as details,
    cents(n, 'opening') as opening, cents(n, 'opening') + cents(n, 'reserve') as reserve,
    event_time(n) as ts, event_time(n + 1 + draw(n, 'length', 3333)) as expires,
    if(draw(n, 'hot seller', 4) > 0, hot(n // 50), recent(n, 'seller', n // 50, 1000)) as seller,
    10 + draw(n, 'category', 5) as category, letters(n, 'extra', 382) as extra
from numbers where n % 50 between 1 and 3;

create table bid as
select n, if(draw(n, 'hot auction', 2) > 0, hot(n // 50 * 3 + 2), recent(n, 'auction', n // 50 * 3 + 2, 100)) as auction,
    if(draw(n, 'hot bidder', 4) > 0, hot(n // 50) + 1, recent(n, 'bidder', n // 50, 1000)) as bidder, cents(n, 'price') as price,
    if(draw(n, 'hot channel', 2) > 0, pick(n, 'channel', ['Web', 'App', 'Mail', 'Phone']), 'partner-' || draw(n, 'channel', 10000))
        as channel,
    concat_ws('/', 'https://example.com', left(md5(channel), 5), md5(channel)[6:10], right(md5(channel), 5), 'lot?page=1')
        || if(draw(channel, 'tagged', 10) > 0, '&channel_id=' || draw(channel, 'id', 1000000), '') as url,
    event_time(n) as ts, letters(n, 'extra', 68) as extra
from numbers where n % 50 > 3;
