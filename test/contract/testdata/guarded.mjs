// One correct deposit with node-pg, and three that require-event must refuse.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';

const pg = createRequire(`${process.argv[2]}/`)('pg');
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const change = (db) => db.query('update account set balance = balance + 1 where id = $1', ['acct-0']);
const announce = (db) => db.query(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
  values (gen_random_uuid(), 'account', $1, 'Deposited', '{}', now())`, ['acct-0']);

async function transaction(work) {
  const client = await pool.connect();
  try {
    await client.query('begin');
    await work(client);
    await client.query('commit');
  } finally {
    client.release();
  }
}

const refused = { code: '23000' };
await transaction((client) => change(client).then(() => announce(client)));
await assert.rejects(transaction(change).then(() => announce(pool)), refused, 'after the commit');
await assert.rejects(transaction((client) => change(client).then(() => announce(pool))), refused, 'second connection');
await assert.rejects(announce(pool).then(() => change(pool)), refused, 'autocommit');
await pool.end();
