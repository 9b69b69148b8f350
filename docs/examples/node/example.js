// Writes and consumes events with pg and kafkajs.
import { setTimeout as sleep } from 'node:timers/promises';
import { Kafka, logLevel } from 'kafkajs';
import pg from 'pg';
import { v7 as uuidv7 } from 'uuid';

class Rollback extends Error {}

// transaction runs work in one transaction on one connection. Not pool.query('BEGIN'):
// each query of a pool takes any connection.
async function transaction(pool, work) {
  const client = await pool.connect();
  let broken;
  try {
    await client.query('BEGIN');
    const result = await work(client);
    await client.query('COMMIT');
    return result;
  } catch (error) {
    await client.query('ROLLBACK').catch((e) => { broken = e; });
    throw error;
  } finally {
    client.release(broken); // with an error it is closed, not used again
  }
}

// ---- the writer

async function write(pool, n, start) {
  for (let i = start; i < start + n; i++) {
    const eventId = uuidv7(); // once per event, before the first try
    try {
      await transaction(pool, async (client) => {
        await deposit(client, eventId, `acct-${i % 7}`, i);
        if (i % 10 === 9) throw new Rollback(); // takes the event along
      });
    } catch (error) {
      if (!(error instanceof Rollback)) throw error;
    }
  }
}

// deposit changes the account and writes the event, in the client's transaction.
async function deposit(client, eventId, account, i) {
  // The aggregate first: the update locks its row, and its new version is the event's.
  const { rows } = await client.query(
    'update account set balance = balance + 1, version = version + 1 where id = $1 returning version',
    [account],
  );
  if (rows.length === 0) throw new Error(`there is no account ${account}`);
  // The event last, on the same client, and with await: what is not awaited can fail
  // after the COMMIT. A bigint is a string here: pass it on, version + 1 is '51'.
  await client.query(
    process.env.OUTBOX === 'message' ? asMessage : asRow,
    [eventId, account, rows[0].version, JSON.stringify({ amount: 1, n: i })],
  );
}

const asRow = `insert into outbox_events (event_id, aggregate_type, aggregate_id,
            aggregate_version, event_type, payload, occurred_at)
     values ($1, 'account', $2, $3, 'Deposited', $4, now())`;

// The same event without a table, for walpost run --source message.
const asMessage = `select pg_logical_emit_message(true, 'outbox', jsonb_build_object(
     'event_id', $1::uuid, 'aggregate_type', 'account', 'aggregate_id', $2::text, 'aggregate_version', $3::bigint,
     'event_type', 'Deposited', 'payload', $4::jsonb, 'occurred_at', now())::text)`;

// ---- the consumer: copy this part, the function transaction, and the pool's error listeners below

// Outage is what a handler throws when a service that it calls is down. Its record then waits, and is not parked.
class Outage extends Error {}

const name = process.env.CONSUMER;
const notAnEvent = '22023';
const text = (value) => String(value).replaceAll('\0', '\ufffd');
// Set from_beginning to false unless this group will read the first event of each aggregate.
const recordSQL = `topic => $2, partition => $3, "offset" => $4, key => $5, value => $6, header_names => $7,
  header_values => $8, record_time => to_timestamp(nullif($9::bigint, -1) / 1000.0), from_beginning => true`;
const receiveSQL = [`select * from receive_record($1, ${recordSQL})`, `select park_record($1, $10, $11, ${recordSQL})`];
const retrySQL = ['select * from retry_parked($1)', 'select park_record($1, $2, $3)'];
// The probe fails if the handler has caught a statement's error, or has violated a deferred constraint.
// COMMIT would roll back the former without an error, and could not trace the latter to its event.
const probeSQL = 'set constraints all immediate; set constraints all deferred';

// processEvents applies the query's events in one transaction, and reports whether there were any.
// It parks an event at its second failure, whatever the error. It throws if the database refuses that.
async function processEvents(pool, [query, park], record = []) {
  const failedOnce = new Set();
  for (;;) { // a failure rolls back the other events too, so the query runs again
    let inHandler;
    try {
      return await transaction(pool, async (client) => {
        const { rows } = await client.query(query, [name, ...record]);
        for (const event of rows) {
          if (event.outcome === 'apply') {
            inHandler = event.event_id;
            await apply(client, event);
            await client.query(probeSQL);
            inHandler = undefined;
          } else if (event.outcome !== 'duplicate') {
            console.warn(`event ${event.event_id}: ${event.outcome}`);
          }
        }
        return rows.length > 0;
      });
    } catch (error) {
      // A retry has no record. It backs off at once, even in an outage, or it would block the other retries.
      const isRetry = record.length === 0;
      if (!inHandler || (!isRetry && error instanceof Outage)) throw error;
      if (!isRetry && !failedOnce.has(inHandler)) {
        failedOnce.add(inHandler);
        console.warn(`event ${inHandler} is tried again: ${error}`);
        continue;
      }
      await pool.query(park, [name, ...record, inHandler, text(error)]);
      console.error(`event ${inHandler} is parked: ${error}`);
    }
  }
}

// receive applies or parks a record. If it throws, kafkajs delivers the record again, or stops if it is not retriable.
async function receive(pool, { topic, partition, message: m }) {
  const headers = Object.entries(m.headers ?? {}).flatMap(([key, values]) => [values].flat().map((value) => ({ key, value })));
  const record = [topic, partition, m.offset, m.key, m.value, headers.map((h) => text(h.key)), headers.map((h) => h.value), m.timestamp];
  await processEvents(pool, receiveSQL, record).catch((error) => {
    throw Object.assign(error, { retriable: error.code !== notAnEvent });
  });
}

// repeat runs a task at an interval, also after it has failed. An interval of 0 turns it off.
async function repeat(seconds, task) {
  while (seconds > 0) await sleep(seconds * 1000, null, { ref: false }).then(task).catch(console.warn);
}

// subscribe waits until the topic exists, which may take until its first event. It returns false if stopped first.
async function subscribe(consumer, topic, stopped) {
  for (;;) {
    try {
      await consumer.subscribe({ topic, fromBeginning: true });
      return true;
    } catch (error) {
      if (error.type !== 'UNKNOWN_TOPIC_OR_PARTITION') throw error;
      console.warn(`waiting for the topic ${topic}`);
      if (await Promise.race([stopped, sleep(5000, false)])) return false;
    }
  }
}

async function consume(pool) {
  // kafkajs needs a codec for any compression but gzip: see its CompressionCodecs.
  const kafka = new Kafka({ brokers: process.env.KAFKA_BROKERS.split(','), logLevel: logLevel.WARN });
  const consumer = kafka.consumer({ groupId: name, allowAutoTopicCreation: false });
  const stopped = new Promise((resolve) => { process.once('SIGTERM', () => resolve(true)); });
  consumer.on(consumer.events.CRASH, ({ payload }) => { if (!payload.restart) process.exit(1); }); // kafkajs has logged why
  repeat(5, async () => { while (await processEvents(pool, retrySQL)); });
  // The 30 days must exceed the retention of both topic and outbox.
  repeat(Number(process.env.SWEEP_SECONDS ?? 3600), () => pool.query("call sweep_consumer($1, interval '30 days')", [name]));
  await consumer.connect();
  if (await subscribe(consumer, process.env.TOPIC, stopped)) {
    await consumer.run({ eachMessage: (delivery) => receive(pool, delivery) });
    await stopped;
  }
  await consumer.disconnect();
}

// ---- the bank's handler

// apply is the effect, in the client's transaction.
async function apply(client, event) {
  // A record without a type header counts as a deposit, the bank's only event. If your writer has several types, throw instead.
  if (!['Deposited', ''].includes(event.event_type)) return;
  // The event is parked until a release knows its version.
  if (event.schema_version !== 1) throw new Error(`unknown schema version ${event.schema_version} of ${event.event_type}`);
  await client.query(
    `insert into account_view as v (id, balance, events) values ($1, $2, 1)
     on conflict (id) do update
        set balance = v.balance + excluded.balance, events = v.events + 1`,
    [event.aggregate_id, JSON.parse(event.payload).amount],
  );
}

const [command, ...numbers] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
// Without these listeners a lost connection, idle or in use, ends the process.
pool.on('error', (error) => console.warn(error.message));
pool.on('connect', (client) => client.on('error', (error) => console.warn(error.message)));
if (command === 'write' && numbers.length === 2) await write(pool, ...numbers.map(Number));
else if (command === 'consume') await consume(pool);
else throw new Error('usage: example.js write N START | consume');
await pool.end();
