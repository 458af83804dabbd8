CREATE TABLE cluster_nodes (
    cluster     text        NOT NULL,
    name        text        NOT NULL,
    incarnation bigint      NOT NULL,
    addresses   text[]      NOT NULL,
    attributes  jsonb       NOT NULL,
    state       text        NOT NULL,
    changed_at  timestamptz NOT NULL,
    expires_at  timestamptz NOT NULL,
    failure     text,
    PRIMARY KEY (cluster, name)
) WITH (fillfactor = 50);
CREATE INDEX ON cluster_nodes (cluster, changed_at);
COMMENT ON TABLE cluster_nodes IS 'cluster-host layout 2';
INSERT INTO cluster_nodes VALUES
    ('default', 'up@h', 7, '{10.0.0.1:80}', '{"zone": "eu"}', 'up', now(), now() + '1 hour', NULL),
    ('default', 'leaving@h', 7, '{}', '{}', 'leaving', now(), now() + '1 hour', NULL),
    ('default', 'failing@h', 7, '{}', '{}', 'up', now(), now() + '1 hour', 'status 500'),
    ('default', 'left@h', 7, '{}', '{}', 'left', now(), now() + '1 hour', NULL),
    ('default', 'expired@h', 7, '{}', '{}', 'expired', now(), now(), NULL);
