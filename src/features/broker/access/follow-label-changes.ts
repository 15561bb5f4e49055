import type { Access } from '../../../cluster/access/api.js';
import { after, type CancelTimer, type Clock } from '../../../core/clock.js';
import type { Unlisten } from '../../../core/listeners.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import type { ConnectedClient } from '../broker-context.js';

/** What a change of labels needs of a broker. */
interface LabelReaders {
  readonly clients: ReadonlySet<ConnectedClient>;
  forgetReaders(): void;
}

/** The changes in this time share one pass over the clients. */
const groupsCheckMs = 100;

/**
 * Lets each change of labels count from the next message on. The member of a group that may no longer read its device would take messages from the others,
 * so it is disconnected. It loses that filter when it connects again.
 */
export function followLabelChanges(
  { access, clock }: { readonly access: Pick<Access, 'labels'>; readonly clock: Clock },
  broker: LabelReaders,
): Unlisten {
  let cancelCheck: CancelTimer | undefined;
  const checkGroups = (): void => {
    cancelCheck = undefined;
    for (const client of broker.clients) {
      if (!client.hasLostGroup()) continue;
      client.close(codes.notAuthorized, 'the device of its shared subscription has lost a label');
    }
  };
  const unlisten = access.labels.listen(() => {
    broker.forgetReaders();
    cancelCheck ??= clock.setTimer(after(clock.now(), groupsCheckMs), checkGroups);
  });
  return () => {
    unlisten();
    cancelCheck?.();
  };
}
