-- The Nexmark queries. Flink runs the same text, unless flink.sql has the query.

-- q0: pass-through
select auction, bidder, price, ts, extra from bid;

-- q1: currency conversion
select auction, bidder, price * 0.908 as euros, ts, extra from bid;

-- q2: selection
select auction, price from bid where auction % 123 = 0;

-- q3: local items
select p.name, p.city, p.us_state, a.id from person p join auction a on a.seller = p.id
where p.us_state in ('CA', 'ID', 'OR') and a.category = 10;

-- q4: average price by category
with sales as (
    select a.id, a.category, max(b.price) as price
    from auction a join bid b on b.auction = a.id and b.ts between a.ts and a.expires group by a.id, a.category)
select category, avg(cast(price as double precision)) as average from sales group by category;

-- q5: hot items
with counts as (
    select auction, date_bin(interval '2 seconds', ts, timestamp '2000-01-01') - back as opens, count(*) as bids
    from bid cross join (values (interval '0 seconds'), (interval '2 seconds'), (interval '4 seconds'), (interval '6 seconds'),
        (interval '8 seconds')) hops (back)
    group by 1, 2)
select c.opens, c.auction, c.bids
from counts c join (select opens, max(bids) as bids from counts group by opens) m on c.opens = m.opens and c.bids = m.bids;

-- q6: average price by seller
with sales as (
    select a.id, a.seller, a.expires, max(b.price) as price
    from auction a join bid b on b.auction = a.id and b.ts between a.ts and a.expires group by a.id, a.seller, a.expires)
select seller, avg(cast(price as double precision)) as average
from (select seller, price, row_number() over (partition by seller order by expires desc, id) as place from sales) s
where place <= 10 group by seller;

-- q7: highest bid
with tops as (select date_bin(interval '10 seconds', ts, timestamp '2000-01-01') as opens, max(price) as price from bid group by 1)
select b.auction, b.bidder, b.price, b.ts, b.extra
from bid b join tops t on b.price = t.price and b.ts >= t.opens and b.ts < t.opens + interval '10' second;

-- q8: new sellers
select p.id, p.name, p.opens
from (select distinct id, name, date_bin(interval '10 seconds', ts, timestamp '2000-01-01') as opens from person) p
join (select distinct seller, date_bin(interval '10 seconds', ts, timestamp '2000-01-01') as opens from auction) a
    on a.seller = p.id and a.opens = p.opens;

-- q9: winning bids
select id, item, details, opening, reserve, ts, expires, seller, category, extra, bidder, price, bid_ts, bid_extra
from (
    select a.*, b.bidder, b.price, b.ts as bid_ts, b.extra as bid_extra,
        row_number() over (partition by a.id order by b.price desc, b.ts) as place
    from auction a join bid b on b.auction = a.id and b.ts between a.ts and a.expires) r
where place = 1;

-- q10: log by minute
select auction, bidder, price, ts, extra, to_char(ts, 'YYYY-MM-DD') as bid_day, to_char(ts, 'HH24:MI') as bid_minute from bid;

-- q11: user sessions
with gaps as (select bidder, ts, lag(ts) over (partition by bidder order by ts) as previous from bid),
visits as (
    select bidder, ts, sum(case when ts <= previous + interval '10 seconds' then 0 else 1 end)
        over (partition by bidder order by ts rows unbounded preceding) as visit
    from gaps)
select bidder, count(*) as bids, min(ts) as opens, max(ts) + interval '10 seconds' as closes from visits group by bidder, visit;

-- q13: side input
select b.auction, b.bidder, b.price, b.ts, s.note from bid b join side s on s.id = b.auction % 10000;

-- q14: calculation
select auction, bidder, price * 0.908 as euros, ts, extra, char_length(extra) - char_length(replace(extra, 'c', '')) as letters,
    case when extract(hour from ts) between 8 and 18 then 'day' when extract(hour from ts) in (7, 19) then 'twilight' else 'night' end
        as day_part
from bid where price * 0.908 > 1000000 and price * 0.908 < 50000000;

-- q15: daily statistics
select cast(ts as date) as bid_day,
    count(*) as bids,
    count(*) filter (where price < 10000) as low_bids,
    count(*) filter (where price >= 10000 and price < 1000000) as middle_bids,
    count(*) filter (where price >= 1000000) as high_bids,
    count(distinct bidder) as bidders,
    count(distinct bidder) filter (where price < 10000) as low_bidders,
    count(distinct bidder) filter (where price >= 10000 and price < 1000000) as middle_bidders,
    count(distinct bidder) filter (where price >= 1000000) as high_bidders,
    count(distinct auction) as auctions,
    count(distinct auction) filter (where price < 10000) as low_auctions,
    count(distinct auction) filter (where price >= 10000 and price < 1000000) as middle_auctions,
    count(distinct auction) filter (where price >= 1000000) as high_auctions
from bid group by cast(ts as date);

-- q16: channel statistics
select channel, cast(ts as date) as bid_day, max(extract(hour from ts) * 60 + extract(minute from ts)) as last_minute,
    count(*) as bids,
    count(*) filter (where price < 10000) as low_bids,
    count(*) filter (where price >= 10000 and price < 1000000) as middle_bids,
    count(*) filter (where price >= 1000000) as high_bids,
    count(distinct bidder) as bidders,
    count(distinct bidder) filter (where price < 10000) as low_bidders,
    count(distinct bidder) filter (where price >= 10000 and price < 1000000) as middle_bidders,
    count(distinct bidder) filter (where price >= 1000000) as high_bidders,
    count(distinct auction) as auctions,
    count(distinct auction) filter (where price < 10000) as low_auctions,
    count(distinct auction) filter (where price >= 10000 and price < 1000000) as middle_auctions,
    count(distinct auction) filter (where price >= 1000000) as high_auctions
from bid group by channel, cast(ts as date);

-- q17: auction statistics
select auction, cast(ts as date) as bid_day,
    count(*) as bids,
    count(*) filter (where price < 10000) as low_bids,
    count(*) filter (where price >= 10000 and price < 1000000) as middle_bids,
    count(*) filter (where price >= 1000000) as high_bids,
    min(price) as lowest, max(price) as highest, avg(cast(price as double precision)) as average, sum(price) as total
from bid group by auction, cast(ts as date);

-- q18: last bid
select auction, bidder, price, channel, url, ts, extra
from (select *, row_number() over (partition by auction, bidder order by ts desc) as place from bid) r where place = 1;

-- q19: top 10 bids
select * from (select *, row_number() over (partition by auction order by price desc, ts) as place from bid) r where place <= 10;

-- q20: bids with their auction
select b.*, a.item, a.details, a.opening, a.reserve, a.ts as auction_ts, a.expires, a.seller, a.category, a.extra as auction_extra
from bid b join auction a on a.id = b.auction where a.category = 10;

-- q21: channel id
select auction, bidder, price, channel,
    case lower(channel) when 'web' then '0' when 'app' then '1' when 'mail' then '2' when 'phone' then '3'
        else substring(url from '[?&]channel_id=([0-9]+)') end as channel_id
from bid where lower(channel) in ('web', 'app', 'mail', 'phone') or url ~ '[?&]channel_id=[0-9]';

-- q22: URL directories
select auction, bidder, price, channel, split_part(url, '/', 4) as dir1, split_part(url, '/', 5) as dir2, split_part(url, '/', 6) as dir3
from bid;
