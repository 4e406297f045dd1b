CREATE TABLE customers (id int PRIMARY KEY, name text, email text, country text, referrer_id int, joined date);
CREATE TABLE products (id int PRIMARY KEY, name text, category text, price numeric(10, 2), stock int);
CREATE TABLE orders (id int PRIMARY KEY, customer_id int, status text, total numeric(10, 2), placed timestamp, shipped timestamp);
CREATE TABLE items (order_id int, product_id int, quantity int, price numeric(10, 2));
CREATE TABLE events (id int PRIMARY KEY, customer_id int, type text, url text, time timestamp, data json);
