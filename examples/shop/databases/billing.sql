create table payments (
    id bigint primary key,
    order_id bigint not null,
    amount decimal(12, 2) not null,
    card_number varchar(19)
);

insert into payments values
    (1, 1001, 59.90, '4111111111111111'),
    (2, 1002, 100.00, '4111111111111111'),
    (3, 1002, 20.00, null);

create user stele identified by 'billing-secret';
grant select on billing.* to stele;
grant replication slave, replication client on *.* to stele;
