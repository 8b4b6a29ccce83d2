/** Flags for the JSON gateway, the dashboard and HTTP access control. */
import { bool, choice, list } from './flag-kinds.ts';

export const gatewayFlags = {
  enableGrpcGateway: bool('Member', true, 'Serve the JSON gateway at /v3/ on the client ports.'),
  dashboard: choice(
    'Monitoring',
    ['client', 'metrics', 'off'],
    "Where to serve /dashboard: 'client' for --listen-client-urls, 'metrics' for --listen-metrics-urls (which then also serve the JSON gateway), or 'off'.",
  ),
  cors: {
    ...list(
      'Security',
      'Comma-separated origins allowed to access the HTTP API (CORS). Other origins get 403. * allows all, and self allows only the dashboard. The gateway of --dashboard=metrics defaults to self.',
    ),
    default: '*',
  },
  hostWhitelist: {
    ...list(
      'Security',
      'Comma-separated host names allowed in HTTP requests without TLS. * allows all. auto restricts only loopback connections, to IP addresses, localhost and the hosts in the member URLs. The gateway of --dashboard=metrics defaults to auto.',
    ),
    default: '*',
  },
};
