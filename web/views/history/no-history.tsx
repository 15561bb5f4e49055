import type { VNode } from 'preact';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { linkTo } from '../../data/routing.ts';
import { NextStep } from '../../ui/basics.tsx';

/**
 * The empty state of a page that needs a history, which is the optional store of device readings. It shows `text`, and
 * suggests a way to add a history that the session's permissions allow.
 */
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
