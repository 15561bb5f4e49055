import type { VNode } from 'preact';
import { address } from '../../data/addresses.js';
import { useApi } from '../../data/api.js';
import { linkTo } from '../../data/place.js';
import { NextStep } from '../../ui/basics.js';

/** Says that a history is missing, with the way to one that is open to the session. */
export function NoHistory({ text }: { text: string }): VNode {
  const session = useApi(address('session'), 0).data;
  if (session === undefined || session === null) return <NextStep text={text} />;
  if (session.manage.includes('resources') && session.modules.includes('resources')) {
    return <NextStep text={text} action={{ label: 'New history', href: linkTo('resources', { new: 'history' }) }} />;
  }
  return session.tenant === undefined ? (
    <NextStep text={text} command="scalebus node --data data --history" />
  ) : (
    <NextStep text={`${text} Ask your administrator.`} />
  );
}
