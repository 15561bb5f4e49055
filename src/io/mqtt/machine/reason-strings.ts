import { codes } from './reason-codes.ts';
import { topicCharactersMax, topicLevelsMax } from './topic-filter.ts';

/**
 * Returns the Reason String that accompanies a reason code, so that a client can diagnose the error without the
 * broker's log.
 */
export function findReasonString(code: number): string | undefined {
  return reasonStrings.get(code);
}

const reasonStrings: ReadonlyMap<number, string> = new Map([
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
