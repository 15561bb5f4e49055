import { sliceToText, textToBytes } from '../../../../base/text.ts';
import type { TransportMessage } from '../../api/device.ts';
import { joinBytes } from './byte-window.ts';

/** The headers of transports that have none. */
export const noHeaders: Readonly<Record<string, string>> = Object.freeze({});

const space = 0x20;
const topicBytesMax = 1024;

/** Parses `TOPIC PAYLOAD`, the format that carries a protocol with topics over a transport without them. */
export function lineToMessage(line: Uint8Array): TransportMessage {
  let end = 0;
  // A line break also ends the topic, since terminals and `echo` append one.
  while (end < line.length && end < topicBytesMax && (line[end] ?? 0) > space) end += 1;
  const start = line[end] === 0x0d && line[end + 1] === 0x0a ? end + 2 : end + 1;
  return { topic: sliceToText(line, 0, end), payload: line.subarray(start), qos: 1, headers: noHeaders };
}

/** Writes `TOPIC PAYLOAD`. */
export function messageToLine({ topic, payload }: TransportMessage): Uint8Array {
  return joinBytes(textToBytes(`${topic} `), payload);
}
