// secured.js FILE…: the round trips of README.md with kafkajs. Each file makes one trip.
const { randomUUID } = require('crypto');
const { readFileSync } = require('fs');
const { Kafka, logLevel } = require('kafkajs');

async function roundTrip(file) {
  const lines = [...readFileSync(file, 'utf8').matchAll(/^(.*?)=(.*)$/gm)];
  const job = Object.fromEntries(lines.map(([, key, value]) => [key, value.replaceAll('\\n', '\n')]));
  const [, username, password] = /username="(.*?)" password="(.*?)"/.exec(job['sasl.jaas.config']) || [];
  const oauthBearerProvider = async () => ({ value: job['job.token'] });
  const kafka = new Kafka({
    brokers: job['bootstrap.servers'].split(','),
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30000,
    authenticationTimeout: 30000,
    sasl: job['sasl.mechanism'] && { mechanism: job['sasl.mechanism'], username, password, oauthBearerProvider },
    ssl: job['security.protocol'].endsWith('SSL') && {
      ca: job['ssl.truststore.certificates'],
      key: job['ssl.keystore.key'],
      cert: job['ssl.keystore.certificate.chain'],
    },
  });
  const [topic, value, producer] = [job['job.topic'], randomUUID(), kafka.producer()];
  await producer.connect();
  await producer.send({ topic, messages: [{ value, partition: 0 }] });
  const consumer = kafka.consumer({ groupId: value, retry: { retries: 10 } });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((found, failed) => {
    consumer.run({ eachMessage: async ({ message }) => String(message.value) === value && found() }).catch(failed);
  });
  return 'ok';
}

Promise.all(process.argv.slice(2).map(file => roundTrip(file).catch(String))).then(outcomes => {
  outcomes.forEach(outcome => console.log('outcome:', outcome.replaceAll('\n', ' ')));
  process.exit(0);
});
