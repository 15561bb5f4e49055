import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { AlarmPage } from '../../../src/features/rules/api/rule-state.ts';
import type { Loaded } from '../../data/api.ts';
import { linkTo } from '../../data/routing.ts';
import { Card, Show } from '../../ui/basics.tsx';
import { ActiveAlarms } from './active-alarms.tsx';

/** The active alarms on the page of a device. It shows nothing to a session that may not see alarms. */
export function DeviceAlarms({
  device,
  loaded,
  session,
}: {
  device: string;
  loaded: Loaded<AlarmPage>;
  session: SessionInfo;
}): VNode | null {
  const mayView = session.view.includes('alarms');
  // The module `alarms` only runs if some rule raises alarms. Without it, there is nothing to load.
  const hasRules = session.modules.includes('alarms');
  if (!mayView) return null;
  const past = (
    <a class="button" href={linkTo('alarms', { show: 'past', device, from: '7d' })}>
      Past alarms
    </a>
  );
  return (
    <Card title="Alarms" tools={past}>
      <Show of={hasRules ? loaded : { data: { alarms: [], total: 0, partial: false } }}>
        {(page) => (
          <ActiveAlarms
            page={page}
            session={session}
            listsManyDevices={false}
            empty="No alarm of this device is active."
          />
        )}
      </Show>
    </Card>
  );
}
