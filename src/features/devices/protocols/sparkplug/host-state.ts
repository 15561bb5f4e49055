import { readField } from '../../../../core/errors.js';
import { optionError } from '../../../../core/option-checks.js';
import { textToBytes } from '../../../../core/text.js';
import { filtersOverlap } from '../../../../io/mqtt/machine/topic-filter.js';
import type { HostState } from '../../api/device.js';
import { findJsonBody } from '../payloads.js';

/** The STATE message of Sparkplug 3.0, for edge nodes that have this id as their primary host. Throws `invalid-options`. */
export function createHostState(hostId: string): HostState {
  if (!/^[^/+#\p{Cc}]{1,128}$/u.test(hostId)) {
    throw optionError('protocol', 'give a host id without /, + and #, as in sparkplug:plant', hostId);
  }
  const topic = `spBv1.0/STATE/${hostId}`;
  return {
    topic,
    isInFilter: (filter) => filtersOverlap(filter, topic),
    write: (online, sinceMs) => textToBytes(JSON.stringify({ online, timestamp: Math.floor(sinceMs) })),
    saysOffline: (payload) => readField(findJsonBody(payload), 'online') === false,
  };
}
