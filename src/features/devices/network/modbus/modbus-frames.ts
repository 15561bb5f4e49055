import { joinBytes } from '../framing/byte-window.ts';

/** One request to a unit, which is one Modbus device on a connection. */
export interface ModbusRequest {
  /** The transaction id, which only Modbus TCP sends. */
  readonly id: number;
  readonly unit: number;
  /** The PDU, starting with the function code. */
  readonly body: Uint8Array;
}

/** The wire format of requests and responses. */
export interface ModbusFrames {
  /** Whether a response carries the id of its request. */
  readonly hasIds: boolean;
  write(request: ModbusRequest): Uint8Array;
  /**
   * Finds the response to `request`, and returns it from its function code on, as a view of `bytes`. Other bytes may
   * precede it: late responses, an echo, or the heartbeat of a modem.
   */
  findResponse(request: ModbusRequest, bytes: Uint8Array): Uint8Array | undefined;
}

/** Max size of a Modbus frame. */
export const modbusFrameBytesMax = 260;

/**
 * Modbus TCP. The header has the transaction id (bytes 0-1), the protocol id 0 (2-3), the length of the remainder (4-5)
 * and the unit id (6). The function code follows at byte 7, with its top bit set in an exception response.
 */
export const tcpFrames: ModbusFrames = {
  hasIds: true,
  write: ({ id, unit, body }) => joinBytes(Uint8Array.of(id >> 8, id & 0xff, 0, 0, 0, body.length + 1, unit), body),
  findResponse: ({ id, body: [code] }, bytes) => {
    for (let at = 0; at + 9 <= bytes.length; at += 1) {
      // How many requests ago this transaction id was used. 0 is the current request.
      const age = (id - readWord(bytes, at)) & 0xff_ff;
      const end = at + 6 + (bytes[at + 5] ?? 0);
      // Not a plausible header: try the next offset.
      if (age > lateAgeMax || readWord(bytes, at + 2) !== 0 || bytes[at + 4] !== 0 || end < at + 9) continue;
      if (age === 0 && ((bytes[at + 7] ?? 0) & 0x7f) === code) {
        return end <= bytes.length ? bytes.subarray(at + 7, end) : undefined;
      }
      // Skip a late read response entirely, because its values could be mistaken for a header.
      if (isReadResponse(bytes.subarray(at + 5))) at = end - 1;
    }
    return undefined;
  },
};

/** Max distance of a late response's transaction id from the current one. */
const lateAgeMax = 255;

/**
 * Whether the length in a header matches the byte count of a read response. The bytes begin at the low byte of the
 * length field.
 */
function isReadResponse([length, , code = 0, count = 0]: Uint8Array): boolean {
  return code >= 1 && code <= 4 && length === count + 3;
}

/**
 * Modbus RTU: the unit id, the PDU and a checksum. The pauses that delimit frames do not survive TCP or USB, so the
 * length is derived from the function code.
 */
export const rtuFrames: ModbusFrames = {
  hasIds: false,
  write: ({ unit, body }) => {
    const frame = joinBytes(Uint8Array.of(unit), body);
    const sum = modbusChecksum(frame);
    return joinBytes(frame, Uint8Array.of(sum & 0xff, sum >> 8));
  },
  findResponse: (request, bytes) => {
    for (let at = bytes.indexOf(request.unit); at >= 0; at = bytes.indexOf(request.unit, at + 1)) {
      const size = findRtuSize(request, bytes.subarray(at));
      if (size === undefined) continue;
      // Wait for the rest of this response. Its values could otherwise be mistaken for a short frame.
      if (at + size > bytes.length) return undefined;
      if (modbusChecksum(bytes.subarray(at, at + size)) === 0) return bytes.subarray(at + 1, at + size - 2);
    }
    return undefined;
  },
};

/**
 * Returns the size of the response at the start of the bytes, or `undefined` if they cannot be a response to the
 * request.
 */
function findRtuSize({ body }: ModbusRequest, [, code, count]: Uint8Array): number | undefined {
  const requestCode = body[0] ?? 0;
  // An exception response has 5 bytes, and the response to a write (codes above 4) has 8. A read response has 5 bytes
  // plus its data, which is bits for the codes 1 and 2, and otherwise 16-bit registers.
  if (code === requestCode + 0x80) return 5;
  if (code !== requestCode) return undefined;
  if (requestCode > 4) return 8;
  const amount = readWord(body, 3);
  return count === (requestCode <= 2 ? Math.ceil(amount / 8) : 2 * amount) ? 5 + count : undefined;
}

/** CRC-16 with the polynomial 0xA001. A frame with its checksum gives 0. */
export function modbusChecksum(bytes: Uint8Array): number {
  let sum = 0xff_ff;
  for (const byte of bytes) {
    sum ^= byte;
    for (let bit = 0; bit < 8; bit += 1) sum = (sum & 1) === 1 ? (sum >> 1) ^ 0xa0_01 : sum >> 1;
  }
  return sum;
}

function readWord(bytes: Uint8Array, at: number): number {
  return (bytes[at] ?? 0) * 256 + (bytes[at + 1] ?? 0);
}
