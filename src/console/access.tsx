/** The Access screen: users with their tokens, token issuers, and the audit log. */

import type { JSX } from 'preact';
import { Audit } from './audit.tsx';
import { useList } from './query.ts';
import { rightsText } from './rights-form.ts';
import { linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Heading, Tabs } from './ui.tsx';
import { Users } from './users.tsx';

const SECTIONS = [
  { title: 'Users', path: ['access'], Section: Users },
  { title: 'Issuers', path: ['access', 'issuers'], Section: Issuers },
  { title: 'Audit log', path: ['access', 'audit'], Section: Audit },
] as const;

export function Access(now: Session): JSX.Element {
  const { caller } = now;
  const current = SECTIONS.find(({ path }) => path[1] === route.value.path[1]) ?? SECTIONS[0];
  const tabs = SECTIONS.map((one) => ({ title: one.title, href: linkTo(one.path), isCurrent: one === current }));
  return (
    <>
      <Heading title="Access">
        <p class="quiet">
          You are {caller.name} ({caller.kind}): {rightsText(caller)}
        </p>
      </Heading>
      {caller.admin === true ? (
        <>
          <Tabs tabs={tabs} />
          <current.Section {...now} />
        </>
      ) : (
        <p class="quiet">Only administrators can list users.</p>
      )}
    </>
  );
}

function Issuers({ client }: Session): JSX.Element {
  const { value, problem } = useList(['issuers'], (signal) => client.admin.listIssuers({ signal }));
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Token issuers"
        rowKey={({ name }) => name}
        problem={problem}
        rows={value}
        empty="There are no token issuers."
        columns={[
          { title: 'Issuer', cell: ({ name }) => name },
          { title: 'iss claim', cell: ({ iss }) => iss },
          { title: 'Maximum permissions', cell: ({ grants }) => grants.map(rightsText).join('; or ') },
        ]}
      />
    </>
  );
}
