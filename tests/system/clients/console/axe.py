"""axe-core on the open page."""
import re

from harness import packages
from harness.browser import Browser
from harness.node import CACHE, ROOT

VERSION = "4.14.2"
#: The views that are checked in every run: one of each layout.
SAMPLE = {"overview", "record-opened", "sign-in-failed", "delete-topic-tenant", "connector"}
#: Only these rules depend on the color scheme, and on the width.
COLOR_RULES = "{runOnly: ['color-contrast', 'link-in-text-block']}"
WIDTH_RULES = "{runOnly: ['scrollable-region-focusable']}"
RUN = """
return axe.run({resultTypes: ['violations'], preload: false, ...OPTIONS}).then(result => result.violations
    .filter(rule => ['serious', 'critical'].includes(rule.impact))
    .map(rule => `${rule.id} in ${rule.nodes.length} elements, such as ${rule.nodes[0].html}`))
"""


class Axe:
    def __init__(self, browser: Browser, checks_all: bool) -> None:
        folder = CACHE / f"axe-core-{VERSION}"
        if not (folder / ".complete").exists():
            packages.need("npm")
            packages.fetch("npm", "npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund",
                           f"axe-core@{VERSION}")
            packages.complete(folder)

        self.source = (folder / "node_modules/axe-core/axe.min.js").read_text()
        self.browser = browser
        self.checks_all = checks_all
        self.paths: set[str] = set()

    def findings(self, view: str, path: str, narrow: int) -> list[str]:
        """The serious and critical ones: dark, on a narrow screen, and light."""
        if not (self.checks_all or view in SAMPLE):
            return []
        self.paths.add(path)
        # The page's content security policy does not apply to DevTools.
        self.browser.devtools("Runtime.evaluate", expression=self.source)

        found = []
        for scheme, width, options in [("dark", None, COLOR_RULES), ("light", narrow, WIDTH_RULES), ("light", None, "{}")]:
            self.browser.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
            self.browser.width(width)
            found += [f"axe-core, {scheme}: {text}" for text in self.browser.run(RUN.replace("OPTIONS", options))]
        return found

    def unchecked(self) -> set[str]:
        """The pages and forms in the console's source that it has not seen."""
        console = ROOT / "src/console"
        pages = re.findall(r'"(/[a-z-]*)" =>', (console / "lib.rs").read_text())
        actions = "".join(file.read_text() for file in (console / "actions").glob("*.rs"))
        forms = re.findall(r'(?: name: |action\(|NAME: &str = )"([a-z-]+)"', actions)
        return {*pages, *(f"/do/{form}" for form in forms)} - self.paths
