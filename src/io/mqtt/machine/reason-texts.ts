import { codes } from './reason-codes.js';
import { topicCharactersMax, topicLevelsMax } from './topic-filter.js';

/** What a refused client gets beside the reason code: enough to find the fault without the log of the broker. */
export function findReasonText(code: number): string | undefined {
  return texts.get(code);
}

const texts: ReadonlyMap<number, string> = new Map([
  [codes.notAuthorized, 'the client has no permission for this topic, or for a device that the message names'],
  [codes.filterInvalid, 'a topic filter is not valid'],
  [
    codes.topicInvalid,
    `a topic has at most ${topicLevelsMax} levels and ${topicCharactersMax} characters, and no wildcards`,
  ],
  [codes.implementation, 'the payload is larger than the broker accepts'],
  [codes.quota, 'a limit of the broker is reached'],
  [
    codes.payloadInvalid,
    'the payload is not the UTF-8 text that its properties announce, or not a valid message of a device',
  ],
  [codes.tooLarge, 'the message is too large'],
]);
