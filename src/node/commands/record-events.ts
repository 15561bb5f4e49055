import { appendFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { BusEvent } from '../../cluster/bus/api.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { fileMode } from '../../io/nodejs/private-directory.ts';

/** Passes events on, and adds each to a file that `rule try` can replay. */
export async function* recordEvents(
  events: AsyncIterable<BusEvent>,
  path: string,
  clock: Clock,
): AsyncGenerator<BusEvent> {
  const file = await open(path, 'a', fileMode).catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `--record cannot write its file: ${errorText(cause)}`, { cause });
  });
  try {
    for await (const event of events) {
      const { topic, value, headers } = event;
      // Write synchronously: waiting for the thread pool would be too slow for a busy topic.
      appendFileSync(file.fd, `${toJson({ atMs: Math.floor(clock.wallMs()), topic, value, headers })}\n`);
      yield event;
    }
  } finally {
    await file.close();
  }
}
