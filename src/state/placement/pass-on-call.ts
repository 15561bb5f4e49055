import { ignoringSink } from '../../cluster/link/ignoring-sink.js';
import type { Link } from '../../cluster/link/api.js';
import type { ArrivedCall } from './arrived-call.js';
import { faultToError, findSizeFault } from './call-faults.js';
import { type CallHead, readOwner, writeCallHead, takeData } from './call-wire.js';

/** Sends a call to the owner, for a caller without a link to it. Returns what cancels the call. */
export function passOnCall(call: ArrivedCall, head: CallHead, link: Link): (() => void) | undefined {
  const metadata = writeCallHead(head);
  const tooLarge = findSizeFault(link, metadata.length + call.body.length, false);
  if (tooLarge !== undefined) {
    call.fail(tooLarge, false);
    return undefined;
  }
  const stream = link.open(
    { kind: 'placement', interaction: 'response', credit: 1, metadata, data: call.body },
    {
      ...ignoringSink,
      onNext: (payload) => {
        if (payload.metadataLength > 0) call.moved(readOwner(payload));
        else call.answer(takeData(payload));
      },
      onFail: (fault) => {
        const error = faultToError(fault, link.peer.name);
        call.fail(error, error.ran !== false);
      },
    },
  );
  if (typeof stream !== 'string') return () => stream.cancel();
  call.moved(undefined);
  return undefined;
}
