import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { expect, test } from 'vitest';

const { satisfies } = createRequire(import.meta.url)('semver') as {
  satisfies(version: string, range: string): boolean;
};

interface Locked {
  readonly optional?: boolean;
  readonly engines?: { readonly node?: string };
}

test.for(['20.19.0', '22.12.0', '24.0.0'])('npm install prints no EBADENGINE warning on Node.js %s', (version) => {
  const packages = Object.entries<Locked>(JSON.parse(readFileSync('package-lock.json', 'utf8')).packages);
  const refusing = packages.filter(
    ([, { optional, engines }]) => !optional && !satisfies(version, engines?.node ?? '*'),
  );
  expect(refusing.map(([path]) => path)).toEqual([]);
});
