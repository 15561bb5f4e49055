import type { ModbusFailure } from './modbus-line.ts';
import { type RegisterBlock, splitBlock } from './register-table.ts';
import { hasBits, readValue } from './register-values.ts';

/** A block that could not be read. */
export interface FailedBlock extends ModbusFailure {
  readonly block: RegisterBlock;
}

/** The result of reading the blocks of one unit. */
export interface Reading {
  readonly properties: Record<string, unknown>;
  readonly failures: readonly FailedBlock[];
  /** The blocks for the next poll, with refused blocks split into parts. */
  readonly blocks: readonly RegisterBlock[];
}

type SendRequest = (request: Uint8Array) => Promise<Uint8Array | ModbusFailure>;

/**
 * Reads the properties of one Modbus device (a unit). A block is a range of adjacent registers that one request reads.
 * A refused block is bisected until only the registers that the unit does not have still fail.
 */
export async function readBlocks(send: SendRequest, planned: readonly RegisterBlock[]): Promise<Reading> {
  const blocks = [...planned];
  const values: (readonly [string, unknown])[] = [];
  const failures: FailedBlock[] = [];
  let didPreviousRespond = false;
  for (let index = 0, block = blocks[0]; block !== undefined; block = blocks[index]) {
    const response = await readBlock(send, block);
    const halves = 'why' in response && response.kind === 'address' ? splitBlock(block) : undefined;
    if (halves === undefined) index += 1;
    else blocks.splice(index, 1, ...halves);
    if (!('why' in response)) values.push(...response);
    else if (halves === undefined) failures.push({ ...response, block });
    const isSilent = 'why' in response && response.kind === 'silent';
    // Some devices do not respond to an unknown address, so continue if the previous block got a response. Otherwise
    // stop, so that a dead unit does not cost one timeout per block.
    if (isSilent && !didPreviousRespond) break;
    didPreviousRespond = !isSilent;
  }
  return { properties: Object.fromEntries(values), failures, blocks };
}

async function readBlock(
  send: SendRequest,
  { area, address, count, registers }: RegisterBlock,
): Promise<readonly (readonly [string, unknown])[] | ModbusFailure> {
  // The request is the function code, the address and the count. The response is a byte count, followed by the data.
  const response = await send(Uint8Array.of(readCodes[area], address >> 8, address & 0xff, 0, count));
  if ('why' in response) return response;
  if (response.length !== 1 + (hasBits(area) ? Math.ceil(count / 8) : 2 * count)) {
    return { why: 'the answer has a wrong length', kind: 'address' };
  }
  return registers.map((register) => [register.name, readValue(register, response.subarray(1), address)]);
}

const readCodes = { coil: 1, discrete: 2, holding: 3, input: 4 } as const;
