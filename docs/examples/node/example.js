// Writes and consumes events with pg and kafkajs.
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
    await work(client);
    await client.query('COMMIT');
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

// ---- the consumer

async function consume(pool) {
  const stopped = new Promise((resolve) => { process.once('SIGTERM', resolve); });
  // kafkajs reads uncompressed records, as walpost writes them by default, and gzip. For
  // another kafka.compression it needs a codec: see its CompressionCodecs.
  const kafka = new Kafka({ brokers: process.env.KAFKA_BROKERS.split(','), logLevel: logLevel.WARN });
  const consumer = kafka.consumer({ groupId: process.env.CONSUMER });
  await consumer.connect();
  await consumer.subscribe({ topic: process.env.TOPIC, fromBeginning: true });
  // The offset follows the end of eachMessage. After an error, because something is away,
  // kafkajs brings the same message again.
  await consumer.run({
    eachMessage: ({ topic, partition, message }) => transaction(pool, (client) => receive(client, topic, partition, message)),
  });
  await stopped;
  await consumer.disconnect();
}

async function receive(client, topic, partition, message) {
  const headers = Object.entries(message.headers ?? {})
    .flatMap(([name, values]) => [values].flat().flatMap((value) => [name, value?.toString() ?? null]));
  // from_beginning is right where the topic still has the first event of each aggregate. Where it has
  // lost old records, a new consumer says false. Else older aggregates wait for their version 1 for ever.
  const { rows } = await client.query(
    'select * from receive_event($1, $2, $3, $4, $5, $6, $7, from_beginning => true)',
    [process.env.CONSUMER, topic, partition, message.offset, message.key, message.value, headers],
  );
  for (const event of rows) {
    if (event.outcome === 'apply') await apply(client, event);
    // gap: it is kept until the missing version comes; stale: it is never applied
    else if (event.outcome !== 'duplicate') console.warn(event.outcome, event.aggregate_type, event.aggregate_id, event.aggregate_version);
  }
}

// apply is the effect, in the client's transaction.
async function apply(client, event) {
  await client.query(
    `insert into account_view as v (id, balance, events) values ($1, $2, 1)
     on conflict (id) do update
        set balance = v.balance + excluded.balance, events = v.events + 1`,
    [event.aggregate_id, JSON.parse(event.payload).amount],
  );
}

const [command, ...numbers] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on('error', console.warn); // of an idle connection: without this line it ends the process
if (command === 'write' && numbers.length === 2) await write(pool, ...numbers.map(Number));
else if (command === 'consume') await consume(pool);
else throw new Error('usage: example.js write N START | consume');
await pool.end();
