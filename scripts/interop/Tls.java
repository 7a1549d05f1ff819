import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.nio.file.*;
import java.security.*;
import java.security.cert.*;
import java.security.interfaces.ECPrivateKey;
import java.security.spec.*;
import java.util.*;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * `prepare DIR RULES…` writes stores as Java writes them, and prints random certificates with Java's names for them.
 */
public class Tls {
    static final HexFormat HEX = HexFormat.of();
    static final byte[] ECDSA_WITH_SHA256 = HEX.parseHex("300a06082a8648ce3d040302");

    public static void main(String[] args) throws Exception {
        if (args[0].equals("prepare")) prepare(Path.of(args[1]), List.of(args).subList(2, args.length));
        else throw new IllegalArgumentException("unknown verb " + args[0]);
    }

    static void prepare(Path dir, List<String> rules) throws Exception {
        X509Certificate ca = certificate(pem(dir.resolve("ca.pem"), "CERTIFICATE"));
        X509Certificate server = certificate(pem(dir.resolve("server.pem"), "CERTIFICATE"));
        PrivateKey serverKey = key(dir.resolve("server.pem")), caKey = key(dir.resolve("ca.key"));
        for (String type : List.of("jks", "pkcs12")) {
            KeyStore keys = KeyStore.getInstance(type), trust = KeyStore.getInstance(type);
            keys.load(null);
            trust.load(null);
            String keyPassword = type.equals("jks") ? "key-secret" : "store-secret";
            keys.setKeyEntry("server", serverKey, keyPassword.toCharArray(), new X509Certificate[] {server, ca});
            keys.setCertificateEntry("ca", ca);
            trust.setCertificateEntry("ca", ca);
            keys.store(Files.newOutputStream(dir.resolve("server." + type)), "store-secret".toCharArray());
            trust.store(Files.newOutputStream(dir.resolve("ca." + type)), "store-secret".toCharArray());
        }
        byte[] old = version1(new X500Principal("CN=old").getEncoded(), server.getPublicKey(), ca, caKey);
        Files.writeString(dir.resolve("old.pem"), pem("PRIVATE KEY", serverKey.getEncoded()) + pem("CERTIFICATE", old));

        Random random = new Random(1);
        for (int count = 0; count < 200; count++) {
            byte[] made = version1(randomName(random), server.getPublicKey(), ca, caKey);
            String name = certificate(made).getSubjectX500Principal().getName();
            List<byte[]> line = new ArrayList<>(List.of(made, name.getBytes(UTF_8)));
            for (String rule : rules) line.add(SslPrincipalMapper.fromRules(rule).getName(name).getBytes(UTF_8));
            System.out.println(String.join(",", line.stream().map(Base64.getEncoder()::encodeToString).toList()));
        }
    }

    static byte[] randomName(Random random) {
        // The nine types with a name, CN twice more, serialNumber, title and emailAddress.
        String[] types = ("550403 550406 550407 550408 550409 55040a 55040b 0992268993f22c640101 0992268993f22c640119"
            + " 550403 550403 550405 55040c 2a864886f70d010901").split(" ");
        String ascii = "abcXYZ019   ,+\"\\<>;#=/@.\r\n\0", all = ascii + "\u00e4\u00df\u93e1";
        byte[][] parts = new byte[1 + random.nextInt(4)][];
        for (int part = 0; part < parts.length; part++) {
            byte[][] values = new byte[random.nextInt(4) == 0 ? 3 : 1][];
            for (int value = 0; value < values.length; value++) {
                int tag = new int[] {0x0c, 0x0c, 0x0c, 0x13, 0x14, 0x16, 0x04}[random.nextInt(7)];
                String letters = tag == 0x0c ? all : ascii, text = "";
                for (int left = random.nextInt(30) == 0 ? 300 : random.nextInt(7); left > 0; left--) {
                    text += letters.charAt(random.nextInt(letters.length()));
                }
                byte[] type = der(0x06, HEX.parseHex(types[random.nextInt(types.length)]));
                values[value] = der(0x30, type, der(tag, text.getBytes(UTF_8)));
            }
            parts[part] = der(0x31, values);
        }
        return der(0x30, parts);
    }

    static byte[] version1(byte[] subject, PublicKey key, X509Certificate ca, PrivateKey caKey) throws Exception {
        byte[] times = der(0x30, der(0x17, "200101000000Z".getBytes()), der(0x17, "491231000000Z".getBytes()));
        byte[] issuer = ca.getSubjectX500Principal().getEncoded();
        byte[] body = der(0x30, der(0x02, new byte[] {1}), ECDSA_WITH_SHA256, issuer, times, subject, key.getEncoded());
        Signature signature = Signature.getInstance("SHA256withECDSA");
        signature.initSign(caKey);
        signature.update(body);
        return der(0x30, body, ECDSA_WITH_SHA256, der(0x03, new byte[1], signature.sign()));
    }

    static byte[] der(int tag, byte[]... parts) {
        int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
        String head = length < 0x80 ? "%02x%02x" : length < 0x100 ? "%02x81%02x" : "%02x82%04x";
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.writeBytes(HEX.parseHex(head.formatted(tag, length)));
        for (byte[] part : parts) out.writeBytes(part);
        return out.toByteArray();
    }

    static byte[] pem(Path file, String label) throws IOException {
        return Base64.getMimeDecoder().decode(Files.readString(file).split("-----(BEGIN|END) " + label + "-----")[1]);
    }

    static String pem(String label, byte[] der) {
        return "-----BEGIN %s-----\n%s\n-----END %1$s-----\n".formatted(label, Base64.getEncoder().encodeToString(der));
    }

    static X509Certificate certificate(byte[] der) throws Exception {
        CertificateFactory factory = CertificateFactory.getInstance("X.509");
        return (X509Certificate) factory.generateCertificate(new ByteArrayInputStream(der));
    }

    /** Without its public part, as keytool makes a key. */
    static PrivateKey key(Path file) throws Exception {
        KeyFactory factory = KeyFactory.getInstance("EC");
        ECPrivateKey key = (ECPrivateKey) factory.generatePrivate(new PKCS8EncodedKeySpec(pem(file, "PRIVATE KEY")));
        return factory.generatePrivate(new ECPrivateKeySpec(key.getS(), key.getParams()));
    }
}
