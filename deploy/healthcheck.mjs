/**
 * Exits with 0 when the member in this container is alive. /livez needs no user, and over https no
 * certificate is verified: the question stays in the container. Docker runs it with the variables
 * of the member.
 */
import http from 'node:http';
import https from 'node:https';

const urls = (process.env.KVD_LISTEN_CLIENT_URLS || 'http://127.0.0.1:2379').split(',');
const url = (urls.find((one) => one.startsWith('http:')) ?? urls[0]).replace(/0\.0\.0\.0|\[::\]/, 'localhost');
const { get } = url.startsWith('https:') ? https : http;

const request = get(`${url}/livez`, { rejectUnauthorized: false, agent: false }, ({ statusCode }) => {
  // 421: the member serves other host names than this.
  end(statusCode === 200 || statusCode === 421, `/livez returned ${statusCode}`);
});
// A member that asks for the certificate of a client is there to ask.
request.on('error', ({ code, message }) => end(/_ALERT_.*(CERTIFICATE|HANDSHAKE)/.test(code), message));

function end(isAlive, reason) {
  if (!isAlive) process.stderr.write(`${reason}\n`);
  process.exit(isAlive ? 0 : 1);
}
