/** What the load programs take and report. */

export interface Target {
  readonly ports: readonly number[];
  readonly topic: string;
}

/** What a producer or a consumer did, timed from its first record. */
export interface Transfer {
  readonly records: number;
  readonly seconds: number;
  /** The size of the responses that a consumer received. */
  readonly bytes: number;
}

/** Runs a transfer once, and again until the runs add up to `seconds`. @returns their sum. */
export async function repeatFor(seconds: number, transfer: () => Promise<Transfer>): Promise<Transfer> {
  const sum = { records: 0, seconds: 0, bytes: 0 };
  do {
    const done = await transfer();
    sum.records += done.records;
    sum.seconds += done.seconds;
    sum.bytes += done.bytes;
  } while (sum.seconds < seconds);
  return sum;
}

export function transferOf(output: string): Transfer {
  const match = /^done (\d+) (\S+) (\d+)/m.exec(output);
  if (match === null) throw new Error(`a load reported no result: ${output}`);
  return { records: Number(match[1]), seconds: Number(match[2]), bytes: Number(match[3]) };
}

export function brokersOf(ports: readonly number[]): string {
  return ports.map((port) => `127.0.0.1:${port}`).join(',');
}
