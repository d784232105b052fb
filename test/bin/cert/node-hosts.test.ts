import { expect, test } from 'vitest';
import { parseNodes } from '../../../bin/commands/cert/node-hosts.ts';

test('reads the hosts of each node, in the form that requests contain', () => {
  expect(parseNodes(['n1=10.0.0.1', 'n2=N2.Example., [fd00::1],*.example', 'n3=büro.example,app_n3'])).toEqual([
    { node: 'n1', hosts: ['10.0.0.1'] },
    { node: 'n2', hosts: ['n2.example', 'fd00::1', '*.example'] },
    { node: 'n3', hosts: ['xn--bro-hoa.example', 'app_n3'] },
  ]);
});

test.each([
  ['n1', "'n1' must be NAME=HOST"],
  ['=10.0.0.1', "'' is not a node id"],
  ['n 1=10.0.0.1', "'n 1' is not a node id"],
  ['n1=', 'a host is missing'],
  ['n1=10.0.0.1,,a', 'a host is missing'],
  ['n1=https://n1.example', "'https://n1.example' must be a host alone"],
  ['n1=10.0.0.1:4437', "'10.0.0.1:4437' must be a host without a port"],
  ['n1=[fd00::1]:4437', "'[fd00::1]:4437' must be a host without a port"],
  ['n1=10.0.0.300', "'10.0.0.300' is neither an IP address nor a host name"],
  ['n1=-a.example', "'-a.example' is neither an IP address nor a host name"],
  ['n1=0.0.0.0', 'nothing can connect to 0.0.0.0'],
  ['n1=::', 'nothing can connect to ::'],
  ['n1=fe80::1%eth0', 'without a network interface'],
])('refuses %s', (word, reason) => {
  expect(() => parseNodes([word])).toThrow(reason);
});

test('refuses a node that is given twice', () => {
  expect(() => parseNodes(['n1=a', 'n1=b'])).toThrow('n1=HOST,HOST');
});
