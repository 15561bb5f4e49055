import type { Route } from '../route.js';
import { alarmRoutes } from './alarm-routes.js';
import { bridgeRoutes } from './bridge-routes.js';
import { busRoutes } from './bus-routes.js';
import { clientRoutes, denyRoutes } from './client-routes.js';
import { auditRoutes, clusterRoutes } from './cluster-routes.js';
import { deviceRoutes, fleetRoutes } from './device-routes.js';
import { objectRoutes } from './object-routes.js';
import { operationRoutes, voterRoutes } from './operation-routes.js';
import { registryRoutes } from './registry-routes.js';
import { resourceRoutes } from './resource-routes.js';
import type { RouteParts } from './route-parts.js';
import { ruleChangeRoutes, ruleRoutes } from './rule-routes.js';
import { streamRoutes } from './stream-routes.js';

/** All addresses below `/api`. */
export function allRoutes(parts: RouteParts): readonly Route[] {
  return [
    clusterRoutes,
    busRoutes,
    operationRoutes,
    deviceRoutes,
    fleetRoutes,
    alarmRoutes,
    ruleRoutes,
    ruleChangeRoutes,
    bridgeRoutes,
    clientRoutes,
    denyRoutes,
    streamRoutes,
    objectRoutes,
    registryRoutes,
    voterRoutes,
    resourceRoutes,
    auditRoutes,
  ].flatMap((create) => create(parts));
}
