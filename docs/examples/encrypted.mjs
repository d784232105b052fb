/**
 * A codec that encrypts values, with one key per stream. Destroying a key makes that stream unreadable everywhere, even
 * in backups. Stream names and headers are not encrypted.
 */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { connect } from 'logdrive/client';

const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** Stores JSON as nonce, ciphertext and authentication tag. `key` has 32 bytes. */
export function encryptedJson(key) {
  return {
    contentType: 'application/octet-stream',
    encodeValue(value) {
      const nonce = randomBytes(NONCE_BYTES);
      const cipher = createCipheriv('aes-256-gcm', key, nonce);
      return Buffer.concat([nonce, cipher.update(JSON.stringify(value)), cipher.final(), cipher.getAuthTag()]);
    },
    decodeValue(bytes) {
      const decipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, NONCE_BYTES));
      decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
      const text = Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]);
      return JSON.parse(text.toString());
    },
  };
}

if (process.argv[1] === import.meta.filename) {
  const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
  await client.admin.ensureTopic({ name: 'patients', streams: true, retention: { maxAgeMs: 3650 * 86_400_000 } });

  // A real application keeps each stream's key in a key store outside the cluster.
  const [name, key] = [randomBytes(8).toString('hex'), randomBytes(32)];
  const patient = client.topic('patients', encryptedJson(key)).stream(name);
  await patient.append({ allergy: 'peanuts' });
  for await (const { value } of patient.read({ follow: false })) console.log(value);
  await client.close();
}
