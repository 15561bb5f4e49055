import type { CancelToken } from '../core/cancel.js';
import type { Clock } from '../core/clock.js';
import { sleep } from '../core/time/waiting.js';
import { errorToBody } from './error-answer.js';
import type { LiveAnswer } from './http-message.js';
import { toMessage } from './live-feed.js';

/** `events` of a route that answers with `itemsAnswer`. */
export const itemEvents = 'An event `item` for each item, and then `end` or `failed`';

const slowClientPauseMs = 20;

/** Sends the server-sent events `item`, and then `end` or `failed`. It reads the items no faster than the client does. */
export function itemsAnswer(clock: Clock, open: (cancel: CancelToken) => AsyncIterable<unknown>): LiveAnswer {
  return {
    run: async (send, end) => {
      const write = async (name: string, data: unknown): Promise<void> => {
        const text = toMessage(name, data);
        while (!end.cancelled && !send(text)) {
          await sleep(clock, slowClientPauseMs);
        }
      };
      try {
        for await (const item of open(end)) await write('item', item);
        await write('end', null);
      } catch (error) {
        await write('failed', errorToBody(error));
      }
    },
  };
}
