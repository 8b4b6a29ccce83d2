/** The flags of the JSON gateway, the dashboard, and plain HTTP on the client ports. */
import { bool, choice, list } from './flag-kinds.ts';

export const gatewayFlags = {
  enableGrpcGateway: bool('Member', true, 'Serve the JSON gateway at /v3/ on the client ports.'),
  dashboard: choice(
    'Monitoring',
    ['client', 'metrics', 'off'],
    'Which ports serve the dashboard at /dashboard: those of --listen-client-urls, or those of --listen-metrics-urls, which then serve the JSON gateway, too; off for none.',
  ),
  cors: {
    ...list(
      'Security',
      'Origins of web pages that may access the HTTP API (CORS), separated by commas; others get 403. * allows all, self only the dashboard. The gateway of --dashboard=metrics defaults to self.',
    ),
    default: '*',
  },
  hostWhitelist: {
    ...list(
      'Security',
      'Accepted host names in HTTP requests without TLS, separated by commas. * accepts all; auto restricts only loopback connections, to IP addresses, localhost and the hosts of the member URLs. The gateway of --dashboard=metrics defaults to auto.',
    ),
    default: '*',
  },
};
