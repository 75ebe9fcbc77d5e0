-- Load this once, with: psql "$DATABASE_URL" -f schema.sql
-- Then add a customer, with a key from openssl rand -hex 32:
--
--	INSERT INTO customers VALUES ('acme', 'free');
--	INSERT INTO api_keys VALUES (sha256('the key'), 'acme');

CREATE TABLE customers (
	id          text PRIMARY KEY CHECK (id <> ''), -- Shoal counts by this ID, so a new ID starts at zero
	plan        text NOT NULL,                     -- a name from plans.go
	canceled_at timestamptz                        -- from this time on, all the customer's keys are refused
);

-- All keys of a customer share the customer's rate and quota.
CREATE TABLE api_keys (
	hash       bytea PRIMARY KEY CHECK (length(hash) = 32), -- SHA-256 of the key
	customer   text  NOT NULL REFERENCES customers,
	revoked_at timestamptz                                  -- from this time on, the key is refused
);

CREATE VIEW valid_keys AS
	SELECT hash, id, plan FROM api_keys JOIN customers ON customer = id
	WHERE now() < least(revoked_at, canceled_at, 'infinity');

-- The export fills this table for dashboards and support, and as a backup of the counts. A customer who has
-- used nothing in a period has no row.
--
-- Don't write invoices from it. A row lacks what was used between the period's last export and its end, and a
-- crash can lose charges. docs/usage.md says how to sell overage.
CREATE TABLE usage (
	customer   text,
	period_end timestamptz,
	used       bigint NOT NULL, -- the latest count, which follows refunds and an operator's reset
	highest    bigint NOT NULL, -- the highest count, to import if the cluster has lost its counts
	PRIMARY KEY (customer, period_end)
);

-- The export adds a row when a customer has used 80 % of the quota or more: once in each period, and again if
-- the quota changes. Let your mailer send the rows whose sent_at is null, and then set that column.
CREATE TABLE notices (
	customer   text,
	period_end timestamptz,
	quota      bigint,
	used       bigint NOT NULL, -- can exceed the quota after a downgrade
	sent_at    timestamptz,
	PRIMARY KEY (customer, period_end, quota)
);
