import { sliceToText, textToBytes } from '../../../../base/text.js';
import type { TransportMessage } from '../../api/device.js';
import { joinBytes } from './byte-window.js';

/** The headers of transports that have none. */
export const noHeaders: Readonly<Record<string, string>> = Object.freeze({});

const space = 0x20;
const topicBytesMax = 1024;

/** Reads `TOPIC PAYLOAD`: the way of a protocol with topics on a transport without them. */
export function lineToMessage(line: Uint8Array): TransportMessage {
  let end = 0;
  // The end of a line ends the topic too, since terminals and `echo` add one.
  while (end < line.length && end < topicBytesMax && (line[end] ?? 0) > space) end += 1;
  const start = line[end] === 0x0d && line[end + 1] === 0x0a ? end + 2 : end + 1;
  return { topic: sliceToText(line, 0, end), payload: line.subarray(start), qos: 1, headers: noHeaders };
}

/** Writes `TOPIC PAYLOAD`. */
export function messageToLine({ topic, payload }: TransportMessage): Uint8Array {
  return joinBytes(textToBytes(`${topic} `), payload);
}
