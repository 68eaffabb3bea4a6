name: retail.cohorts
description: customers by the month of their first invoice, and how many were invoiced again in each of the three months after it
key: {partition: [cohort], unique: [cohort]}
sql: |
  select to_char(cohort, 'YYYY-MM') as cohort,
         count(*) filter (where month = cohort) as m0,
         count(*) filter (where month = cohort + interval '1 month') as m1,
         count(*) filter (where month = cohort + interval '2 months') as m2,
         count(*) filter (where month = cohort + interval '3 months') as m3
  from retail.firsts join retail.active using (customer)
  group by 1
