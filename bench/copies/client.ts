/**
 * The fourth process of the bench `copies`. A program in another language first reads the line `BYTES IN_FLIGHT` and answers `ready`.
 * Then it answers `write MILLISECONDS` and `read 0` with a `Work` as JSON. Record number `n` has the byte `n + i` at index `i`, and `n` in its first four bytes.
 */
import type { Agent } from '../harness/agents.ts';
import type { LineProcess } from '../harness/line-process.ts';

/** The size of each record. */
export const recordBytes = 100;
/** Records that wait for their receipt at the same time. */
export const inFlight = 4096;

/** What a client did. The time of a write ends with its last receipt. */
export interface Work {
  readonly records: number;
  readonly seconds: number;
}

/** A client of one new stream. */
export interface StreamClient {
  /** The servers and the client. */
  readonly pids: readonly number[];
  /** Those among them that `--profile` can reach. */
  readonly agents?: readonly Agent[];
  write(seconds: number): Promise<Work>;
  /** Reads all that was written. Rejects if a record is missing, wrong or out of order. */
  read(): Promise<Work>;
}

/** Waits until the program has its stream. */
export async function toClient(program: LineProcess, serverPids: readonly number[]): Promise<StreamClient> {
  const ask = (line: string): Promise<string> => {
    program.writeLine(line);
    return program.readLine();
  };
  await ask(`${recordBytes} ${inFlight}`);
  return {
    pids: [...serverPids, program.pid],
    write: async (seconds) => JSON.parse(await ask(`write ${Math.round(seconds * 1000)}`)) as Work,
    read: async () => JSON.parse(await ask('read 0')) as Work,
  };
}
