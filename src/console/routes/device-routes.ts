import { ClusterError, readField } from '../../core/errors.js';
import { withoutUndefined } from '../../core/option-checks.js';
import { askService, type ConsoleNode, requireService } from '../console-node.js';
import { errorToBody, jsonAnswer } from '../error-answer.js';
import type { LiveAnswer, PlainAnswer } from '../http-message.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts } from './route-parts.js';
import { itemEvents, itemsAnswer } from '../items-answer.js';

const view = { method: 'GET', area: 'devices' } as const;
const change = { method: 'POST', area: 'devices' } as const;
const one = { device: required('name', 'product/id') };
const filter = {
  product: optional('name', 'only this product'),
  parent: optional('name', 'only devices behind this one'),
  label: optional('names', 'each as name=value'),
};
const listQuery = {
  ...filter,
  state: optional('name', 'online, offline, silent or unknown'),
  search: optional('text', 'a part of the name'),
  after: optional('text', 'next of the page before'),
  limit: limitField,
};
const historyQuery = {
  ...one,
  from: optional('text', 'an ISO time, or a duration before now such as 2h'),
  to: optional('text', 'the same; now unless given'),
  every: optional('text', 'one point for each period, such as 5m'),
  stream: optional('name', 'the stream to read; needs the right follow for it'),
  bridge: optional('name', 'the bridge whose database is read; needs the right view for bridges'),
};
const command = {
  name: required('name', 'the command'),
  input: optional('value', 'its input'),
  timeoutMs: optional('count', 'longest wait for the device'),
  wait: optional('text', 'replied or sent'),
  ifOffline: optional('text', 'fail or keep'),
  keepMs: optional('count', 'how long a command is kept'),
};

/** The addresses of devices. */
export function deviceRoutes({ node }: RouteParts): readonly Route[] {
  const ask = (method: string): Route['run'] => forward(node, `scalebus.devices/${method}`, inScope);
  return [
    { ...view, path: '/api/devices', summary: 'One page of devices', query: listQuery, run: ask('list') },
    {
      ...view,
      path: '/api/devices/count',
      summary: 'The number of devices in each state',
      query: filter,
      run: ask('count'),
    },
    { ...view, path: '/api/devices/get', summary: 'The state of a device', query: one, run: ask('get') },
    { ...view, path: '/api/devices/read', summary: 'The latest values of a device', query: one, run: ask('read') },
    { ...view, path: '/api/devices/log', summary: 'What happened to a device', query: one, run: ask('log') },
    {
      ...view,
      path: '/api/devices/history',
      summary: 'Earlier reports of a device. If nothing records them, hint says what to do',
      query: historyQuery,
      run: async (call) => {
        if (call.input.text('stream') !== '') call.caller.require('follow', call.input.text('stream'));
        if (call.input.text('bridge') !== '') call.caller.require('view', 'bridges');
        try {
          return jsonAnswer({
            points: await askService(node, 'scalebus.devices/history', inScope(call), callOptions(call.request)),
          });
        } catch (error) {
          const { code, message } = errorToBody(error);
          if (code !== 'not-found') throw error;
          return jsonAnswer({ points: [], hint: message });
        }
      },
    },
    {
      ...change,
      path: '/api/devices/command',
      summary: 'Sends a command to a device',
      body: { ...one, ...command },
      run: async (call) => {
        // The wait for the device ends first, because its error says more.
        const timeoutMs = (call.input.count('timeoutMs') ?? 10_000) + 5000;
        return jsonAnswer(await askService(node, 'scalebus.devices/command', inScope(call), { timeoutMs }));
      },
    },
    {
      ...change,
      path: '/api/devices/put',
      summary: 'Adds a device to the directory, or changes its entry',
      body: { ...one, entry: optional('value', 'labels, settings, secrets, parent, disabled') },
      run: (call) => putDevice(node, call),
    },
    { ...change, path: '/api/devices/kick', summary: 'Disconnects a device', body: one, run: ask('kick') },
    { ...change, path: '/api/devices/remove', summary: 'Forgets a device', body: one, run: ask('remove') },
  ];
}

/** The addresses that answer with one item for each of many devices. */
export function fleetRoutes({ node, clock }: RouteParts): readonly Route[] {
  const follow = (method: string, given: unknown, { caller }: RouteCall): LiveAnswer => {
    requireService(node, 'scalebus.devices');
    const scope = String(caller.deviceScope);
    return itemsAnswer(clock, async function* read(cancel) {
      for await (const item of node.rpc.invokeStream('scalebus.devices', method, given, { cancel })) {
        caller.require(method === 'watch' ? 'view' : 'manage', 'devices');
        if (String(caller.deviceScope) !== scope) {
          throw new ClusterError('unauthorized', 'the right devices has changed: ask again');
        }
        yield item;
      }
    });
  };
  return [
    {
      ...view,
      path: '/api/devices/live',
      summary: 'The states of devices, and then each change',
      events: itemEvents,
      query: filter,
      run: (call) => follow('watch', inScope(call), call),
    },
    {
      ...change,
      path: '/api/devices/command-all',
      summary: 'Sends a command to all devices that match. It ends when the client goes away',
      events: itemEvents,
      body: { ...filter, product: required('name', 'a product, or * for all'), ...command },
      run: (call) => {
        const { product, parent, labels, ...rest } = inScope(call);
        const chosen = withoutUndefined({ product: product === '*' ? undefined : product, parent, labels });
        return follow('commandAll', { ...rest, filter: chosen }, call);
      },
    },
  ];
}

/** Commands travel through the parent, so it must be one of the caller's devices too. */
async function putDevice(node: ConsoleNode, call: RouteCall): Promise<PlainAnswer> {
  const [parent, scope] = [readField(call.input.all['entry'], 'parent') ?? '', call.caller.deviceScope];
  const options = callOptions(call.request);
  if (scope !== undefined && parent !== '') {
    await askService(node, 'scalebus.devices/get', { device: parent, scope }, options);
  }
  return jsonAnswer(await askService(node, 'scalebus.devices/put', inScope(call), options));
}

function inScope({ input, caller }: RouteCall): Readonly<Record<string, unknown>> {
  const { label, ...rest } = input.all;
  const pairs = input.names('label').map((pair) => pair.split(/=(.*)/s, 2));
  if (pairs.some(({ length }) => length < 2)) throw new ClusterError('invalid-options', 'give a label as name=value');
  return { ...rest, ...(label === undefined ? {} : { labels: Object.fromEntries(pairs) }), scope: caller.deviceScope };
}
