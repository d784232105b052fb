/** Warns of a version of BullMQ that the back end is not tested with. */

import * as bullmq from 'bullmq';
import { nodePlatform } from '../client/index.ts';

const TESTED_MAJOR = 6;

export function warnOfVersion(): void {
  // BullMQ does not export its version, and a bundle has no package.json.
  const version = String(Reflect.get(bullmq.Queue.prototype, 'metaValues', {})?.version).replace(/.*:/, '');
  if (Number.parseInt(version, 10) === TESTED_MAJOR) return;
  nodePlatform.warn(
    `logdrive: The back end is tested with BullMQ ${TESTED_MAJOR}, but version ${version} is installed.`,
  );
}
