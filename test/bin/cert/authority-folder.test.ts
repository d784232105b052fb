import '../../../bin/commands/cert/reflection.ts';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PemConverter, X509CertificateGenerator } from '@peculiar/x509';
import { expect, test } from 'vitest';
import { readAuthorities } from '../../../bin/commands/cert/authority-folder.ts';
import { createFiles } from '../../../bin/commands/cert/new-files.ts';

test('names an authority of another tool whose key cannot sign here', async () => {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' };
  const keys = await crypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.createSelfSigned({ name: 'CN=other', keys });
  const dir = mkdtempSync(join(tmpdir(), 'logdrive-authority-'));
  try {
    await createFiles({
      [join(dir, 'ca.crt')]: certificate.toString('pem'),
      [join(dir, 'ca.key')]: PemConverter.encode(
        await crypto.subtle.exportKey('pkcs8', keys.privateKey),
        'PRIVATE KEY',
      ),
    });
    expect(() => readAuthorities(dir)).toThrow('ca.key is not a key that logdrive cert creates (ECDSA P-256)');
  } finally {
    rmSync(dir, { recursive: true });
  }
});
