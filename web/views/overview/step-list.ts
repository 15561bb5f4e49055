import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { withQuery } from '../../data/addresses.ts';
import { canRead } from '../../data/session.ts';

/** Whether the cluster has each of these things yet. `undefined` while that is still loading. */
export type Progress = Readonly<Record<'product' | 'device' | 'report' | 'rule' | 'history', boolean | undefined>>;

/** One step of the checklist. `action` is set only if the session may perform it. */
export interface Step {
  readonly title: string;
  readonly text: string;
  readonly isDone: boolean | undefined;
  readonly action?: { readonly label: string; readonly href: string } | undefined;
  readonly command?: string | undefined;
}

/**
 * Returns the steps of the First steps checklist on the Overview page, which leads from an empty cluster to devices
 * that report. `product` is the name of an existing product, for the suggested command and link. The list is empty if
 * the session may not manage devices, or if it has no tenant and is limited to some devices.
 */
export function listSteps(session: SessionInfo, has: Progress, product?: string): readonly Step[] {
  const { manage, modules, tenant, hasAllDevices } = session;
  if (!manage.includes('devices') || (tenant === undefined && !hasAllDevices)) return [];
  // Rules are stored as resources, so creating one requires the module `resources`.
  const actionIfAllowed = (area: 'resources' | 'devices' | 'rules', label: string, href: string): Step['action'] =>
    manage.includes(area) && modules.includes(area === 'rules' ? 'resources' : area) ? { label, href } : undefined;
  const isOperator = tenant === undefined;
  const steps: readonly (Step | false)[] = [
    isOperator && {
      title: 'Start a node for devices',
      text: 'It needs a registry, a data directory and a port for MQTT.',
      isDone: modules.includes('resources') && modules.includes('devices'),
      command: 'scalebus node --registry --data data --mqtt 127.0.0.1:1883',
    },
    {
      title: 'Describe a product',
      text: 'A product says which properties and commands its devices have.',
      isDone: has.product,
      action: actionIfAllowed('resources', 'New product', '#/resources?new=product'),
    },
    {
      title: 'Add a device',
      text: 'Add one, or import a list.',
      isDone: has.device,
      action: actionIfAllowed('devices', 'Go to the devices', '#/devices'),
    },
    {
      title: 'Connect it',
      text: 'The page of the device has the line that sends its first report.',
      isDone: has.report,
      action: actionIfAllowed('devices', 'Choose a device', '#/devices'),
      command: isOperator ? `scalebus simulate ${product ?? 'PRODUCT'}` : undefined,
    },
    session.view.includes('rules') && {
      title: 'Add a rule',
      text: 'A rule raises an alarm, sends a command, or calls another system.',
      isDone: has.rule,
      action: actionIfAllowed('rules', 'New rule', withQuery('#/rules', { new: 1, product })),
    },
    isOperator && {
      title: 'Keep the readings',
      text: 'A history stores the reports, and the page History draws them.',
      isDone: canRead(session, 'devices', 'history') && has.history,
      action: actionIfAllowed('resources', 'New history', '#/resources?new=history'),
    },
  ];
  return steps.filter((step) => step !== false);
}
