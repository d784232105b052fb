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

test('npm install prints no EBADENGINE warning on the oldest supported Node.js', () => {
  const packages = Object.entries<Locked>(JSON.parse(readFileSync('package-lock.json', 'utf8')).packages);
  const refusing = packages.filter(
    ([, { optional, engines }]) => !optional && !satisfies('26.14.0', engines?.node ?? '*'),
  );
  expect(refusing.map(([path]) => path)).toEqual([]);
});
