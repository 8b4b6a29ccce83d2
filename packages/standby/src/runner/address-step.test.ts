import { expect, test } from 'vitest';
import { addressStep, toolsFor } from './address-step.ts';

const interfaces = {
  lo: [{ cidr: '127.0.0.1/8', internal: true }],
  eth0: [
    { cidr: '10.0.0.1/24', internal: false },
    { cidr: 'fd00::1/64', internal: false },
  ],
  eth1: [{ cidr: '10.0.1.1/24', internal: false }],
  eth2: [{ cidr: '10.9.0.100/24', internal: false, deprecated: true }],
};

test.each([
  ['10.0.1.100', ['10.0.1.100', '32', 'eth1', 'true']],
  ['10.0.0.100/24', ['10.0.0.100', '24', 'eth0', 'true']],
  ['10.0.0.100/16', ['10.0.0.100', '16', 'eth0', 'false']],
  ['10.9.0.101/24 dev eth2', ['10.9.0.101', '24', 'eth2', 'false']],
  ['fd00::100', ['fd00::100', '128', 'eth0', 'false']],
  ['192.0.2.1/24 dev bond0.7', ['192.0.2.1', '24', 'bond0.7', 'false']],
])('resolves the prefix and device of %s', (text, words) => {
  const { command, undo } = addressStep(text, interfaces);
  expect([command.slice(4), undo!.slice(4)]).toEqual([words, words]);
});

test.each([
  ['10.0.0', "10.0.0: expected an address such as 10.0.0.100 or '10.0.0.100/24 dev eth0'"],
  ['10.0.0.1/33', '10.0.0.1/33: expected an address'],
  ['127.0.0.2', "no network on this host contains 127.0.0.2: specify the device, as in '127.0.0.2 dev eth0'"],
])('rejects %s', (text, message) => {
  expect(() => addressStep(text, interfaces)).toThrow(message);
});

test('requires arping only for IPv4', () => {
  const steps = ['10.0.0.100', 'fd00::100'].map((text) => addressStep(text, interfaces));
  expect([toolsFor(steps), toolsFor(steps.slice(1)), toolsFor([])]).toEqual([['ip', 'arping'], ['ip'], []]);
});
