import { afterAll, beforeAll } from 'vitest';
import { WINDOW_BYTES } from '../../../storage/disk/file-window.ts';
import { ScanBuffers } from '../../../storage/log/scan-buffers.ts';

const spare: Uint8Array[] = [];

/**
 * Lets all data directories of a test file share their buffers for recovery. Otherwise each start allocates 1 MiB, and
 * a file with many starts spends much of its time in garbage collection.
 */
export function shareScanBuffers(): void {
  const { lend } = ScanBuffers.prototype;
  beforeAll(() => {
    ScanBuffers.prototype.lend = async (scan) => {
      const scratch = spare.pop() ?? Buffer.allocUnsafeSlow(WINDOW_BYTES);
      try {
        return await scan(scratch);
      } finally {
        spare.push(scratch);
      }
    };
  });
  afterAll(() => {
    ScanBuffers.prototype.lend = lend;
  });
}
