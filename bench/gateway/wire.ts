/** The messages of the bench `gateway`, and framing without scalebus. Every report has the temperature 21.5. */
import type { Socket } from 'node:net';

/** A transport of the bench. */
export type Transport = 'tcp' | 'udp' | 'ws' | 'http' | 'coap' | 'modbus' | 'mqtt';

/** Devices that send at the same time. Each waits for its answer. */
export const deviceCount = 32;
/** A report as JSON. */
export const json = '{"temperature":21.5}';
/** The answer to a binary report. */
export const acknowledgement: Uint8Array = Uint8Array.of(0);

/** A binary report: length, device, whether it wants an answer, tenths of a degree. */
export function binaryReport(device: number, wantsAnswer: boolean): Buffer {
  return Buffer.of(4, device, Number(wantsAnswer), 0, 215);
}

/** Cuts frames that have one length byte at `at`, and writes the answers of one read together. */
export function answerFrames(socket: Socket, at: number, answer: (frame: Buffer) => Uint8Array | undefined): void {
  let rest: Buffer = Buffer.alloc(0);
  socket.setNoDelay().on('error', () => socket.destroy());
  socket.on('data', (chunk: Buffer) => {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const answers = [];
    let start = 0;
    for (;;) {
      const end = start + at + 1 + (bytes[start + at] ?? 0);
      if (end > bytes.length) break;
      const one = answer(bytes.subarray(start, end));
      if (one !== undefined) answers.push(one);
      start = end;
    }
    rest = bytes.subarray(start);
    if (answers.length > 0) socket.write(Buffer.concat(answers));
  });
}
