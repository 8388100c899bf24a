package keepright.testing;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;

/**
 * Writes the requests and reads the responses of the control API, whose JSON has no white space and
 * no fractions. A JSON library could conflict with the version that the tested application uses.
 */
final class Json {
    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    /** Encodes a map, a list or a number. Any other value becomes a string. */
    static String write(Object value) {
        if (value instanceof Map) {
            StringJoiner object = new StringJoiner(",", "{", "}");
            ((Map<?, ?>) value).forEach((key, item) -> object.add(write(key) + ":" + write(item)));
            return object.toString();
        }
        if (value instanceof List) {
            StringJoiner array = new StringJoiner(",", "[", "]");
            ((List<?>) value).forEach(item -> array.add(write(item)));
            return array.toString();
        }
        if (value == null || value instanceof Number) {
            return String.valueOf(value);
        }
        StringBuilder string = new StringBuilder("\"");
        for (char next : value.toString().toCharArray()) {
            boolean isSpecial = next < ' ' || next == '"' || next == '\\';
            string.append(isSpecial ? String.format("\\u%04x", (int) next) : String.valueOf(next));
        }
        return string.append('"').toString();
    }

    /** Decodes an object. Its numbers have the type {@code Long}. */
    static Map<?, ?> read(String text) {
        try {
            return (Map<?, ?>) new Json(text).value();
        } catch (RuntimeException error) {
            throw new EnsembleException("unexpected output of keepright: " + text, error);
        }
    }

    private Object value() {
        if (skip("{")) {
            Map<Object, Object> object = new LinkedHashMap<>();
            while (!skip("}")) {
                Object key = value();
                skip(":");
                object.put(key, value());
                skip(",");
            }
            return object;
        }
        if (skip("[")) {
            List<Object> array = new ArrayList<>();
            while (!skip("]")) {
                array.add(value());
                skip(",");
            }
            return array;
        }
        return skip("\"") ? string() : literal();
    }

    private String string() {
        StringBuilder string = new StringBuilder();
        while (!skip("\"")) {
            if (skip("\\u")) {
                position += 4;
                string.append((char) Integer.parseInt(text.substring(position - 4, position), 16));
            } else if (skip("\\")) {
                int index = "\"\\/bfnrt".indexOf(text.charAt(position++));
                string.append("\"\\/\b\f\n\r\t".charAt(index));
            } else {
                string.append(text.charAt(position++));
            }
        }
        return string.toString();
    }

    private Object literal() {
        int start = position;
        while (",]}".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        String word = text.substring(start, position);
        if (word.equals("true") || word.equals("false")) {
            return Boolean.valueOf(word);
        }
        return word.equals("null") ? null : Long.valueOf(word);
    }

    private boolean skip(String token) {
        boolean isNext = text.startsWith(token, position);
        position += isNext ? token.length() : 0;
        return isNext;
    }
}
