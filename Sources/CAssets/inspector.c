/* The inspector's files. They have their own table, so that the agent does not carry the admin page. */
#include "cassets.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t icon_svg[] = {
#embed "page/icon.svg"
};
static const uint8_t inspector_html[] = {
#embed "page/inspector/index.html"
};
static const uint8_t inspector_css[] = {
#embed "page/inspector/style.css"
};
static const uint8_t inspector_app_js[] = {
#embed "page/inspector/app.js"
};
static const uint8_t inspector_list_js[] = {
#embed "page/inspector/list.js"
};
static const uint8_t inspector_detail_js[] = {
#embed "page/inspector/detail.js"
};
static const uint8_t inspector_decode_js[] = {
#embed "page/inspector/decode.js"
};
static const uint8_t inspector_convert_js[] = {
#embed "page/inspector/convert.js"
};

static const struct {
    const uint8_t *bytes;
    size_t length;
} files[CASSETS_COUNT] = {
    [CASSETS_ICON_SVG] = {icon_svg, sizeof icon_svg},
    [CASSETS_INSPECTOR_HTML] = {inspector_html, sizeof inspector_html},
    [CASSETS_INSPECTOR_CSS] = {inspector_css, sizeof inspector_css},
    [CASSETS_INSPECTOR_APP_JS] = {inspector_app_js, sizeof inspector_app_js},
    [CASSETS_INSPECTOR_LIST_JS] = {inspector_list_js, sizeof inspector_list_js},
    [CASSETS_INSPECTOR_DETAIL_JS] = {inspector_detail_js, sizeof inspector_detail_js},
    [CASSETS_INSPECTOR_DECODE_JS] = {inspector_decode_js, sizeof inspector_decode_js},
    [CASSETS_INSPECTOR_CONVERT_JS] = {inspector_convert_js, sizeof inspector_convert_js},
};

size_t cassets_inspector_length(int file) { return file >= 0 && file < CASSETS_COUNT ? files[file].length : 0; }

uint8_t cassets_inspector_byte(int file, size_t place) {
    return place < cassets_inspector_length(file) ? files[file].bytes[place] : 0;
}
