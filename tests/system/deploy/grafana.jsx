// Renders the dashboard with Grafana's components from the Prometheus results in `results`.
// Settings that a panel omits have Grafana's default values.
import { createRoot } from 'react-dom/client'
import { createTheme, dateTime, FieldType, getDisplayProcessor, getFieldDisplayValues, toDataFrame } from '@grafana/data'
import { BigValue, PanelChrome, ThemeContext, TimeSeries } from '@grafana/ui'

const theme = createTheme({ colors: { mode: 'light' } })
const timeZone = 'browser'
const thresholds = { mode: 'absolute', steps: [{ value: null, color: 'green' }, { value: 80, color: 'red' }] }
const defaults = {
  stat: { color: { mode: 'thresholds' }, thresholds },
  timeseries: {
    color: { mode: 'palette-classic' }, thresholds,
    custom: {
      drawStyle: 'line', lineInterpolation: 'linear', lineWidth: 1, fillOpacity: 0, gradientMode: 'none', showPoints: 'auto', pointSize: 5,
      spanNulls: false, axisPlacement: 'auto', scaleDistribution: { type: 'linear' }, stacking: { mode: 'none' },
      thresholdsStyle: { mode: 'off' },
      hideFrom: { viz: false, legend: false, tooltip: false },
    },
  },
}
const column = 58, row = 38

function frames(panel, responses) {
  const config = { ...defaults[panel.type], ...panel.fieldConfig.defaults }
  const steps = config.thresholds.steps.map((step) => ({ ...step, value: step.value ?? -Infinity }))
  config.thresholds = { ...config.thresholds, steps }
  const all = responses.flatMap(({ target, series }) => series.map((one) => ({ target, ...one })))
  return all.map(({ target, metric, values }, seriesIndex) => {
    const displayNameFromDS = target.legendFormat.replace(/\{\{(\w+)\}\}/g, (_, label) => metric[label] ?? '')
    const frame = toDataFrame({ refId: target.refId, fields: [
      { name: 'Time', type: FieldType.time, values: values.map(([time]) => time * 1000), config: { interval: 1000 } },
      { name: 'Value', type: FieldType.number, values: values.map(([, value]) => Number(value)), labels: metric,
        config: { ...config, displayNameFromDS } },
    ] })
    frame.fields[1].state = { seriesIndex }
    frame.fields.forEach((field) => { field.display = getDisplayProcessor({ field, theme, timeZone }) })
    return frame
  })
}

function Stat({ panel, data, width, height }) {
  const { reduceOptions, ...options } = panel.options
  const asked = { fieldConfig: { defaults: {}, overrides: [] }, reduceOptions: { values: false, ...reduceOptions } }
  const values = getFieldDisplayValues({ ...asked, replaceVariables: (text) => text, theme, data, timeZone })
  return <div style={{ display: 'flex' }}>{values.map(({ display }, index) =>
    <BigValue key={index} theme={theme} value={display} width={width / values.length} height={height} graphMode="none"
      count={values.length} {...options} />)}</div>
}

function Panel({ panel, responses }) {
  const { x, y, w, h } = panel.gridPos
  const data = frames(panel, responses)
  const legend = { showLegend: true, displayMode: 'list', placement: 'bottom', calcs: [] }
  const timeRange = { from: dateTime(results.begin * 1000), to: dateTime(results.end * 1000), raw: { from: 'now-1h', to: 'now' } }
  const draw = (width, height) => {
    if (!data.length) return <p className="nothing">No data</p>
    if (panel.type === 'stat') return <Stat {...{ panel, data, width, height }} />
    return <TimeSeries structureRev={1} frames={data} {...{ theme, width, height, timeRange, timeZone, legend }} />
  }
  return <div data-panel={panel.title} style={{ position: 'absolute', left: x * column, top: y * row }}>
    <PanelChrome title={panel.title} width={w * column - 8} height={h * row - 8}>{draw}</PanelChrome>
  </div>
}

const page = document.body.appendChild(document.createElement('div'))
Object.assign(page.style, { position: 'relative', font: '14px sans-serif' })
createRoot(page).render(<ThemeContext.Provider value={theme}>
  {results.dashboard.panels.map((panel) => <Panel key={panel.id} panel={panel} responses={results.responses[panel.id]} />)}
</ThemeContext.Provider>)
