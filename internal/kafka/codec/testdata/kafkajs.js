// Prints kafkajs.txt: a key in hexadecimal, a partition count, and the partitions that LegacyPartitioner and
// DefaultPartitioner choose. Run it with kafkajs 2.2.4 in NODE_PATH.
const { createHash } = require('crypto');
const { Partitioners } = require('kafkajs');

for (let i = 0; i < 120; i++) {
  const key = i < 64 ? createHash('sha512').update(`${i}`).digest().subarray(0, i + 1) : Buffer.from(`order-${(i - 64) ** 3}`);
  const count = [7, 12, 4999][i % 3];
  const partitionMetadata = Array.from({ length: count }, (_, partitionId) => ({ partitionId, leader: 0 }));
  const record = { topic: 't', partitionMetadata, message: { key } };
  console.log(`${key.toString('hex')} ${count} ${Partitioners.LegacyPartitioner()(record)} ${Partitioners.DefaultPartitioner()(record)}`);
}
