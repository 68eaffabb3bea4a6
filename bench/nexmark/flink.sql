-- The queries for which Flink has window operators, or other function names.

-- q5: hot items
with counts as (
    select auction, window_start, window_end, count(*) as bids
    from table(hop(table bid, descriptor(ts), interval '2' second, interval '10' second)) group by auction, window_start, window_end)
select c.window_start as opens, c.auction, c.bids
from counts c join (select window_start, window_end, max(bids) as bids from counts group by window_start, window_end) m
    on c.window_start = m.window_start and c.window_end = m.window_end and c.bids = m.bids;

-- q7: highest bid
with tops as (
    select window_start as opens, max(price) as price
    from table(tumble(table bid, descriptor(ts), interval '10' second)) group by window_start, window_end)
select b.auction, b.bidder, b.price, b.ts, b.extra
from bid b join tops t on b.price = t.price and b.ts >= t.opens and b.ts < t.opens + interval '10' second;

-- q8: new sellers
select p.id, p.name, p.window_start as opens
from (select distinct id, name, window_start, window_end from table(tumble(table person, descriptor(ts), interval '10' second))) p
join (select distinct seller, window_start, window_end from table(tumble(table auction, descriptor(ts), interval '10' second))) a
    on a.seller = p.id and a.window_start = p.window_start and a.window_end = p.window_end;

-- q10: log by minute
select auction, bidder, price, ts, extra, date_format(ts, 'yyyy-MM-dd') as bid_day, date_format(ts, 'HH:mm') as bid_minute from bid;

-- q11: user sessions
select bidder, count(*) as bids, session_start(ts, interval '10' second) as opens, session_end(ts, interval '10' second) as closes
from bid group by bidder, session(ts, interval '10' second);

-- q21: channel id
select auction, bidder, price, channel,
    case lower(channel) when 'web' then '0' when 'app' then '1' when 'mail' then '2' when 'phone' then '3'
        else regexp_extract(url, '[?&]channel_id=([0-9]+)', 1) end as channel_id
from bid where lower(channel) in ('web', 'app', 'mail', 'phone') or regexp(url, '[?&]channel_id=[0-9]');

-- q22: URL directories
select auction, bidder, price, channel, split_index(url, '/', 3) as dir1, split_index(url, '/', 4) as dir2, split_index(url, '/', 5) as dir3
from bid;
