-- Load this once, with: psql "$DATABASE_URL" -f schema.sql
-- Then add a customer, with a key from openssl rand -hex 32:
--
--	INSERT INTO customers VALUES ('acme', 'free', sha256('the key'));

CREATE TABLE customers (
	id           text  PRIMARY KEY,
	plan         text  NOT NULL CHECK (plan IN ('free', 'gold')), -- the plans of main.go
	api_key_hash bytea NOT NULL UNIQUE
);

CREATE TABLE usage (
	customer   text,
	period_end timestamptz,
	used       bigint NOT NULL, -- the latest count, which follows refunds and an operator's reset
	highest    bigint NOT NULL, -- the count to import if the cluster has lost its own
	PRIMARY KEY (customer, period_end)
);

-- Each period gets its own notice, and so does a larger quota after an upgrade.
CREATE TABLE notices (
	customer   text,
	period_end timestamptz,
	quota      bigint,
	PRIMARY KEY (customer, period_end, quota)
);
