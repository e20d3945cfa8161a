"""The npm packages."""
from .project import BROKER_LOG, REPEATS, Project, expect, repeat_cases

TOOLS = "jest@30.5.2 vitest@5.1.2 vite@8.4.6 typescript@7.1.2 @types/node@26.6.13"
#: A timeout is the commonest failure of a test that waits for a record.
HANGING = """
import { test } from '%s';
import { clusterForTest } from 'vltava-testing';
test('hangs', { timeout: 500 }, async (context) => {
  await clusterForTest(context);
  await new Promise((resolve) => setTimeout(resolve, 1000));
});
"""
FAILING_SUBTEST = """
import { test } from 'node:test';
import { clusterForTest } from 'vltava-testing';
test('parent', async (context) => {
  await clusterForTest(context);
  await context.test('fails', () => Promise.reject(new Error()));
});
"""
FAILING_HOOK = """
import { test } from 'node:test';
import { clusterForTest } from 'vltava-testing';
test('its hook fails', async (context) => {
  context.after(() => Promise.reject(new Error()));
  await clusterForTest(context, { directory: 'shared' });
});
test('the next', (context) => clusterForTest(context, { directory: 'shared' }));
"""
HANGING_IN_JEST = """/** @jest-environment vltava-testing/jest */
test('hangs', () => new Promise(() => {}), 100);
"""
UNFIRED = """
import { test } from '%s';
import { clusterForTest } from 'vltava-testing';
test('passes', { timeout: 60_000 }, async (context) => {
  await (await clusterForTest(context, { faults: true })).loseResponse('EndTxn');
});
"""
UNFIRED_IN_JEST = """/**
 * @jest-environment vltava-testing/jest
 * @jest-environment-options {"vltava": {"faults": true}}
 */
test('passes', () => vltava.loseResponse('EndTxn'), 60_000);
"""
RETRY_CASES = "[false, 2], [true, 1]"
START = "require('vltava-testing').startCluster()"


def install(project: Project) -> None:
    project.run("npm init --yes")
    project.run(project.examples("sh")[0] + f"npm install --save-dev {TOOLS}", npm_config_ignore_scripts="true",
                npm_config_audit="false", npm_config_prefer_offline="true")
    project.run("npm ci --dry-run --audit=false")


def readme_examples(project: Project) -> None:
    for_node, for_jest, retries = project.examples("js")
    project.write("orders.test.mjs", for_node)
    expect(project.run("node --test orders.test.mjs"), "pass 1")

    project.write("leader.test.ts", project.examples("ts")[0])
    expect(project.run("npx vitest run leader.test.ts"), "1 passed")

    project.write("topics.test.js", for_jest)
    expect(project.run("npx jest topics.test.js"), "1 passed")

    project.write("retries.test.mjs", repeat_cases(retries, RETRY_CASES))
    expect(project.run("node --test retries.test.mjs"), f"pass {2 * REPEATS}\n")


def no_registry_is_asked_and_production_gets_nothing(project: Project) -> None:
    install = project.examples("sh")[0].replace(" kafkajs", "").replace(" ./", " ../")
    output = project.run(f"mkdir bare; cd bare; npm init --yes\n{install}"
                         "npm ci --omit=dev; test -z \"$(find . -name vltava)\"; cat package-lock.json",
                         npm_config_offline="true", npm_config_audit="false", npm_config_loglevel="silly")
    # Offline, npm would skip an optional dependency in silence.
    expect(output, "fetch manifest", r"(?s)\A(?!.*(optionalDependencies|fetch manifest vltava[\w-]*@\d))")


def a_fault_that_never_fired_fails_the_run(project: Project) -> None:
    for command, name, text in [("node --test", "node-unfired.test.mjs", UNFIRED % "node:test"),
                                ("npx vitest run", "vitest-unfired.test.mjs", UNFIRED % "vitest"),
                                ("npx jest", "jest-unfired.test.js", UNFIRED_IN_JEST)]:
        project.write(name, text)
        expect(project.run(f"{command} {name}", status=1), "never fired")


def interface(project: Project) -> None:
    project.copy_tests()
    project.run("node --test cluster.test.mjs")


def types(project: Project) -> None:
    """The tests use the whole interface, so this also compares the declarations with the code."""
    project.run("npx tsc --noEmit --strict --skipLibCheck --module preserve --target es2022 --types node --allowJs "
                "--checkJs leader.test.ts cluster.test.mjs")


def a_failure_shows_the_log(project: Project) -> None:
    project.write("node-hangs.test.mjs", HANGING % "node:test")
    expect(project.run("node --test node-hangs.test.mjs", status=1), BROKER_LOG)

    project.write("node-subtest.test.mjs", FAILING_SUBTEST)
    expect(project.run("node --test node-subtest.test.mjs", status=1), BROKER_LOG)

    project.write("node-hook.test.mjs", FAILING_HOOK)
    expect(project.run("node --test node-hook.test.mjs", status=1), BROKER_LOG, "pass 1")

    project.write("vitest-hangs.test.mjs", HANGING % "vitest")
    expect(project.run("npx vitest run vitest-hangs", status=1), BROKER_LOG)

    project.write("jest-hangs.test.js", HANGING_IN_JEST)
    expect(project.run("npx jest jest-hangs", status=1), BROKER_LOG)


def command_and_notices(project: Project) -> None:
    expect(project.run("npx --no vltava topics --help"), "--bootstrap-server")
    expect(project.run("ls node_modules/vltava-testing-linux-*/"), "LICENSE", "THIRD-PARTY-NOTICES")


def other_systems_get_their_binary_or_an_explanation(project: Project) -> None:
    project.write("find.js", "Object.defineProperties(process, { platform: { value: process.argv[2] }, arch: { value: process.argv[3] } });"
                             "console.log(require('./node_modules/vltava-testing/lib/binary.js').findBinary());")
    for cpu in ["arm64", "x64"]:
        expect(project.run(f"node find.js darwin {cpu}"), f"darwin-{cpu}/bin/vltava")
    expect(project.run("node find.js win32 x64", status=1), "UnsupportedPlatformError.*win32.*WSL")


def the_cluster_ends_with_its_process(project: Project) -> None:
    project.write("forgetting.js", f"{START}.then((cluster) => console.log(cluster.brokers));")
    expect(project.run("node forgetting.js"), "127.0.0.1")
    project.nothing_is_left()

    project.write("sleeping.js", f"{START}.then(() => {{ console.log('ready'); setTimeout(() => {{}}, 600_000); }});")
    project.interrupt("node sleeping.js")


CHECKS = [install, readme_examples, interface, types, a_failure_shows_the_log, command_and_notices,
          no_registry_is_asked_and_production_gets_nothing, a_fault_that_never_fired_fails_the_run,
          other_systems_get_their_binary_or_an_explanation, the_cluster_ends_with_its_process]
