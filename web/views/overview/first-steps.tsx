import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { DeviceState } from '../../../src/features/devices/api.ts';
import { type Address, address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { canRead } from '../../data/session.ts';
import { findStorage } from '../../data/storage.ts';
import { Badge, Card, Code } from '../../ui/basics.tsx';
import { listSteps } from './step-list.ts';

interface FirstStepsProps {
  readonly session: SessionInfo;
  readonly counts: Readonly<Record<DeviceState, number>> | undefined;
}

const storageKey = 'scalebus-first-steps';

/**
 * A checklist that leads from an empty cluster to a working fleet. Steps are checked off automatically, and the card
 * disappears when all are done.
 */
export function FirstSteps(props: FirstStepsProps): VNode | null {
  const [isHidden, setHidden] = useState(findStorage()?.getItem(storageKey) === 'hidden');
  const hide = (): void => {
    findStorage()?.setItem(storageKey, 'hidden');
    setHidden(true);
    document.querySelector('h1')?.focus();
  };
  return isHidden || !props.session.manage.includes('devices') ? null : <Steps {...props} hide={hide} />;
}

/**
 * Polls the list at `path` until `findName` finds an item in it, and returns that item's name. `hasItem` is
 * `undefined` until the first response arrives. If `path` is false, nothing is loaded and the list counts as empty.
 */
function useFirstItem<T>(
  path: Address<T> | false,
  findName: (response: T) => string | undefined,
): { readonly hasItem: boolean | undefined; readonly name?: string | undefined } {
  const [found, setFound] = useState<string>();
  const { data } = useApi(path === false || found !== undefined ? undefined : path, 4000);
  const name = found ?? (data === undefined ? undefined : findName(data));
  if (name !== found) setFound(name);
  return { hasItem: name !== undefined || (path === false || data !== undefined ? false : undefined), name };
}

function Steps({ session, counts, hide }: FirstStepsProps & { hide: () => void }): VNode | null {
  const hasDevices = canRead(session, 'devices');
  const product = useFirstItem(hasDevices && address('products'), (all) => all[0]?.name);
  const rule = useFirstItem(canRead(session, 'rules') && address('rules', { limit: 1 }), ({ rules }) => rules[0]?.name);
  const history = useFirstItem(
    canRead(session, 'devices', 'history') && address('readings/histories'),
    (all) => all[0]?.name,
  );
  // Devices in the state `unknown` have been added, but have never connected.
  const everConnectedCount = counts && counts.online + counts.offline + counts.silent;
  const has = {
    product: product.hasItem,
    device: hasDevices && counts && (everConnectedCount ?? 0) + counts.unknown > 0,
    report: hasDevices && (everConnectedCount === undefined ? undefined : everConnectedCount > 0),
    rule: rule.hasItem,
    history: history.hasItem,
  };
  const steps = listSteps(session, has, product.name);
  const next = steps.find(({ isDone }) => isDone === false);
  if (next === undefined || steps.some(({ isDone }) => isDone === undefined)) return null;
  const note = `${steps.filter(({ isDone }) => isDone).length} of ${steps.length} done`;
  return (
    <Card title="First steps" note={note} tools={<button onClick={hide}>Hide</button>}>
      <ol class="first-steps" aria-label="First steps">
        {steps.map((step) => (
          <li key={step.title} class={step.isDone === true ? 'good' : ''} aria-current={step === next && 'step'}>
            <div>
              <b>{step.title}</b>
              {step.isDone === false && <p class="muted">{step.text}</p>}
              {step === next && step.command !== undefined && <Code of={step.command} />}
            </div>
            {step.isDone === true && <Badge of="done" />}
            {step.isDone === false && step.action !== undefined && (
              <a class={step === next ? 'button primary' : 'button'} href={step.action.href}>
                {step.action.label}
              </a>
            )}
          </li>
        ))}
      </ol>
    </Card>
  );
}
