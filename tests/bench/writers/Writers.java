// One writer for each address, for tests/bench/failover.py, which describes the output.

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;

public class Writers {
    static void write(String address) {
        CuratorFramework client = CuratorFrameworkFactory.builder()
            .connectString(address)
            .ensembleTracker(false)
            .retryPolicy(new RetryNTimes(0, 0))
            .build();
        client.getConnectionStateListenable().addListener((from, state) -> {
            if (state == ConnectionState.SUSPENDED) System.out.println(address + " lost");
        });
        client.start();
        while (true) {
            try {
                Thread.sleep(10);
                client.setData().forPath("/", new byte[1]);
                System.out.println(address + " written");
            } catch (Exception failure) {
                System.out.println(address + " failed");
            }
        }
    }

    public static void main(String[] addresses) throws Exception {
        for (String address : addresses) new Thread(() -> write(address)).start();
        System.in.readAllBytes();
        System.exit(0);
    }
}
