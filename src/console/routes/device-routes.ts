import { readField } from '../../core/errors.js';
import { askService, type ConsoleNode } from '../console-node.js';
import { errorToBody, jsonAnswer } from '../error-answer.js';
import type { PlainAnswer } from '../http-message.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts } from './route-parts.js';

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
};
const command = {
  ...one,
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
      body: command,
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

/** Commands travel through the parent, so it must be one of the caller's devices too. */
async function putDevice(node: ConsoleNode, call: RouteCall): Promise<PlainAnswer> {
  const [parent, scope] = [readField(call.input.all['entry'], 'parent') ?? '', call.caller.deviceScope];
  const options = callOptions(call.request);
  if (scope !== undefined && parent !== '') {
    await askService(node, 'scalebus.devices/get', { device: parent, scope }, options);
  }
  return jsonAnswer(await askService(node, 'scalebus.devices/put', inScope(call), options));
}

function inScope({ input, caller }: RouteCall): unknown {
  const { label, ...rest } = input.all;
  const pairs = input.names('label').map((pair) => pair.split(/=(.*)/s, 2));
  return { ...rest, ...(label === undefined ? {} : { labels: Object.fromEntries(pairs) }), scope: caller.deviceScope };
}
