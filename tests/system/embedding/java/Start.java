import vltava.testing.VltavaCluster;

/** Starts a cluster, and exits without closing it. With an argument it sleeps first. */
final class Start {
    public static void main(String[] arguments) throws InterruptedException {
        VltavaCluster cluster = VltavaCluster.builder().start();
        // The binary must still be where it was, whoever else has extracted it since.
        cluster.restart(1);
        System.out.println("ready");

        if (arguments.length > 0) {
            Thread.sleep(600_000);
        }
    }
}
