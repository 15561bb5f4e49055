import type { Route } from '../route.js';
import { limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts } from './route-parts.js';

const body = {
  rule: required('name', 'the rule'),
  key: required('name', 'the key of the alarm'),
  id: optional('text', 'with it the request fails if the key has another alarm by now'),
  note: optional('text', 'a note for others'),
};
const change = { method: 'POST', area: 'alarms', body } as const;

/** The addresses of alarms. */
export function alarmRoutes({ node }: RouteParts): readonly Route[] {
  const ask = (method: string): Route['run'] =>
    forward(node, `scalebus.alarms/${method}`, ({ input, caller }) => ({ ...input.all, by: caller.name }));
  return [
    {
      method: 'GET',
      area: 'alarms',
      path: '/api/alarms',
      summary: 'The active alarms',
      query: {
        rule: optional('name', 'only this rule'),
        after: optional('text', 'next of the page before'),
        limit: limitField,
      },
      run: forward(node, 'scalebus.alarms/list'),
    },
    { ...change, path: '/api/alarms/acknowledge', summary: 'Marks an alarm as seen', run: ask('acknowledge') },
    { ...change, path: '/api/alarms/clear', summary: 'Ends an alarm', run: ask('clear') },
  ];
}
